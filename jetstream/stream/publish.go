package stream

import (
	"errors"

	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// A Message is a message published to one of the stream's subjects. Its bytes are
// borrowed until Publish returns.
type Message struct {
	Subject []byte
	Reply   []byte // subject for the ack; empty: none
	Header  []byte // the complete block; empty: none
	Payload []byte
	// Sourced means that the message was copied from another stream or made by this one, so
	// its headers were checked before.
	Sourced bool
	// Trial means that the message is only checked, not stored.
	Trial bool
	// FromClient means that the publisher is known to be a client, and not a stream or another server.
	FromClient bool
	// Decision, if set, receives the outcome for a message that Publish accepts.
	Decision *Decision

	marker  bool // it is a delete marker: its subject is not transformed, and no limit of size or room applies
	copied  bool // another stream has republished or delivered the message
	hasPath bool // the stream has added a header with the path of the message

	unavailable bool // set by Publish: it has refused the message because of a failed read
}

// Decision describes the outcome for a message.
type Decision struct {
	Subject string // that it is stored with
	Nobody  bool   // no consumer wants it, so that it is not kept
}

// AckForm is the form of the acknowledgement for a publisher. It is needed only if the
// message has a reply subject.
type AckForm uint8

const (
	NoAck    AckForm = iota
	FullAck          // with the PubAck
	EmptyAck         // with an empty message
)

// Publish stores a message or refuses it, and returns the ack for its publisher. A
// refused message changes nothing.
func (s *Stream) Publish(m *Message, now int64, out *Effects) (ack api.PubAck, form AckForm) {
	if m.delivered() {
		followed, ok := s.decider.followDelivery(*m, now)
		if !ok {
			return refuse(errOwnOutput), NoAck
		}
		m = &followed
	}
	s.decider.read(m.Header)
	if len(m.Header) > 0 && !m.Sourced && m.forwarded() && s.decider.vouched(m) {
		if err := checkCycle(m, s.config.Name); err != nil {
			return refuse(err), NoAck
		}
		plain := s.decider.withoutInstructions(*m)
		m = &plain
	}
	switch {
	case isFast(m.Reply) && !m.Trial:
		ack, form = s.publishFast(m, now, out)
	case s.decider.header.Has(api.HeaderBatchID) && !m.Sourced && !m.Trial && len(m.Header) <= api.MaxHeaderSize:
		ack, form = s.publishAtomic(m, now, out)
	default:
		ack = s.decider.decide(m, now, nil)
		form = FullAck
		if m.Trial && ack.Error == nil && !ack.Duplicate {
			s.decider.forget(m)
			return ack, NoAck
		}
		if ack.Error == nil && !ack.Duplicate {
			s.carryOut(m, &ack, out)
		}
	}
	if s.config.NoAck || inDoubt(&ack) {
		form = NoAck
	}
	s.decider.forget(m)
	return ack, form
}

// carryOut applies the decider's operation for m, and completes its acknowledgement.
func (s *Stream) carryOut(m *Message, ack *api.PubAck, out *Effects) {
	seq, _, err := s.change(&s.decider.op, out)
	if err != nil {
		*ack = refuse(api.ErrStreamStoreFailed.WithError(err))
		m.unavailable = errors.Is(err, store.ErrUnavailable)
	}
	ack.Seq = uint64(seq)
}

// inDoubt reports whether the store has failed after it has taken a message. The message may survive, so its publisher must not
// get the error.
func inDoubt(ack *api.PubAck) bool {
	return ack.Error != nil && ack.Seq != 0 && ack.Error.Code == api.ErrStreamStoreFailed
}

func refuse(err *api.Error) api.PubAck { return api.PubAck{Error: err} }
