package consumer

import (
	"cmp"
	"errors"
	"time"

	"peregrine/jetstream/store"
)

// AckPolicy says which deliveries a client has to acknowledge.
type AckPolicy uint8

const (
	AckNone AckPolicy = iota
	AckAll            // an acknowledgement also settles all earlier messages
	AckExplicit
	AckFlow // flow control responses settle all earlier messages
)

// PriorityPolicy says which of the waiting requests receives a message.
type PriorityPolicy uint8

const (
	PriorityNone PriorityPolicy = iota
	PriorityOverflow
	PriorityPinned
	PriorityLevels // lower numbers first
)

// Config holds the settings of a consumer. Zero means "not set" unless a field
// says otherwise. Consumers may share a Config, which must not change.
type Config struct {
	Stream string
	// Domain and AccountHash precede Stream in the subjects of acknowledgements and flow control, if AccountHash is set.
	Domain, AccountHash string

	Filter store.Filter
	Ack    AckPolicy
	// AckWait is the time after which a delivery without an acknowledgement is
	// repeated.
	AckWait time.Duration
	// Backoff replaces AckWait for the first, second, … delivery. Its last value
	// also holds for all later deliveries.
	Backoff       []time.Duration
	MaxDeliver    int // 0: no limit
	MaxAckPending int // 0: no limit
	HeadersOnly   bool
	SamplePercent int
	// Inactive is the time after which an unused consumer ends; 0: never.
	Inactive time.Duration
	// HoldsSpent keeps the interest in messages that have reached MaxDeliver. It is
	// for streams that remove acknowledged messages.
	HoldsSpent bool
	// WorkQueue lets a wider filter reach the messages that were stored since the last delivery.
	WorkQueue bool
	// NotBefore is the start time in Unix nanoseconds. The first delivery is a message of that time or later.
	NotBefore int64
	// Original replays messages with the same intervals at which they were stored.
	Original bool
	// LastPerSubject makes Reset continue with the newest message of each subject, as DeliverLastPerSubject begins.
	LastPerSubject bool

	// Keys defer a message while its key has too many pending ones. Their filters must not overlap. Keys and DeadLetters need AckExplicit.
	Keys []KeyLimit
	// DeadLetters keeps a terminated or spent message pending until its dead letter is stored, see DeadLetters.
	DeadLetters bool
	// FinishDeadLetters lets a consumer without DeadLetters keep its failed messages until their dead letters are stored, and
	// dead-letter its returned messages. Otherwise it drops them.
	FinishDeadLetters bool
	// NakDelay is the delay of a NAK that has none. NakBackoff takes that delay from Backoff instead.
	NakDelay   time.Duration
	NakBackoff bool

	// These fields are for push consumers.
	DeliverSubject string
	DeliverGroup   string
	Heartbeat      time.Duration
	FlowControl    bool
	Paced          bool   // the flow control window adapts to the link speed; see pace.go
	RateBits       uint64 // bits per second
	BurstBytes     int    // bytes that the rate limit allows at once

	// These fields are limits on the requests to pull consumers.
	MaxWaiting         int
	MaxRequestBatch    int
	MaxRequestExpires  time.Duration
	MaxRequestMaxBytes int

	Priority        PriorityPolicy
	Groups          []string
	PriorityTimeout time.Duration
}

// Push reports whether the configuration is that of a push consumer.
func (c *Config) Push() bool { return c.DeliverSubject != "" }

// repeats reports whether a delivery without an acknowledgement is repeated after some time.
func (c *Config) repeats() bool { return c.Ack == AckAll || c.Ack == AckExplicit }

// wait returns the time until a message that was delivered n times is delivered
// again, in nanoseconds.
func (c *Config) wait(n uint32) int64 {
	if len(c.Backoff) == 0 {
		return int64(c.AckWait)
	}
	return int64(c.Backoff[min(max(int(n), 1), len(c.Backoff))-1])
}

// nakDelay returns the delay of a NAK for a message that was delivered n times. asked is the client's delay, or 0.
func (c *Config) nakDelay(asked int64, n uint32) int64 {
	switch {
	case asked > 0:
		return asked
	case c.NakBackoff:
		return c.wait(n)
	}
	return int64(c.NakDelay)
}

// DeliverPolicy selects the message with which a new consumer begins.
type DeliverPolicy uint8

const (
	DeliverAll DeliverPolicy = iota
	DeliverLast
	DeliverNew
	DeliverFromSequence
	DeliverFromTime
	DeliverLastPerSubject
)

// Start is the position at which a consumer began. Deliveries do not change it.
// The caller stores it together with the consumer's configuration.
type Start struct {
	// Next is the first sequence that the consumer may deliver.
	Next store.Seq
	// Bound, if not 0, is the stream's last sequence when the consumer was created or reset. Up
	// to Bound, the consumer delivers only the newest message of each subject.
	Bound store.Seq
}

// Begin returns the start of a new consumer. Some policies need seq, or at in Unix
// nanoseconds. Errors: those of reading the stream.
func Begin(msgs *store.Queries, f store.Filter, policy DeliverPolicy, seq store.Seq, at int64) (Start, error) {
	st, err := msgs.State()
	if err != nil {
		return Start{}, err
	}
	first, end := max(st.First, 1), st.Last+1
	switch policy {
	case DeliverNew:
		return Start{Next: end}, nil
	case DeliverFromSequence:
		return Start{Next: max(seq, first)}, nil
	case DeliverFromTime:
		next, err := msgs.SequenceFromTime(at)
		if err != nil {
			return Start{}, err
		}
		next = max(next, first)
		if !f.All() {
			// Clients see the first match as the consumer's position.
			found, err := msgs.Next(f, next)
			if err != nil && !errors.Is(err, store.ErrNotFound) {
				return Start{}, err
			}
			if err == nil && found < st.Last {
				next = found
			}
		}
		return Start{Next: next}, nil
	case DeliverLast:
		found, err := msgs.Newest(f)
		switch {
		case !errors.Is(err, store.ErrNotFound):
			return Start{Next: found}, err
		case f.All():
			return Start{Next: end}, nil
		}
	case DeliverLastPerSubject:
		found, err := msgs.MultiLast(f, 0, 0, takeSeqBuffer())
		defer returnSeqBuffer(found)
		if len(found) == 0 {
			return Start{Next: end}, err
		}
		return Start{Next: found[0], Bound: st.Last}, cmp.Or(err, msgs.CheckCurrent(found[0], st.Last))
	}
	return Start{Next: first}, nil
}
