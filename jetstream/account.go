package jetstream

import (
	"sync"
	"sync/atomic"
	"time"

	"peregrine/jetstream/api"
)

// Account is the JetStream of one account.
type Account struct {
	js    *JetStream
	place Place
	name  string

	// origin is the part before the stream in the second form of ack and flow control
	// subjects: the domain, or _, and the hash of the account, each followed by a dot.
	origin []byte

	limits atomic.Pointer[AccountLimits] // nil: the account has no JetStream

	mu      sync.RWMutex // guards streams, mirrors and followers; the controller changes them, loops read them
	streams map[string]*Stream
	// mirrors has the streams that answer direct gets for an origin on another server, by
	// the name of the origin.
	mirrors map[string]*Stream
	// followers has the links to each origin in this account, by the name of the origin. Shards
	// change them.
	followers map[string]map[*originLink]bool

	// memory and storage are the sizes of all streams, in reported bytes.
	// Shards write them.
	memory, storage atomic.Int64
	// reservedMemory and reservedStorage are the sizes that streams may reach.
	// The controller owns them.
	reservedMemory, reservedStorage int64
	// set holds the configurations that the rules check. The controller owns it.
	set api.StreamSet

	calls, errors atomic.Uint64

	// invalid is the number of invalid requests in the second invalidAt.
	invalid, invalidAt atomic.Int64

	changing map[string]*Stream // streams that are being created, changed or deleted; owned by the controller

	// Owned by the controller, too.
	offline map[string]*foundStream // streams that cannot be served, by name
	waiting []func(error)           // who waits for restore; nil if it is not running
	api     func()                  // ends interest in the API, nil if there is none
	leave   []func()                // end interest in acknowledgements
}

// AccountLimits are the JetStream limits of an account. -1 is no limit.
type AccountLimits struct {
	api.AccountLimits
	// Tiers replace the limits by limits for each number of replicas, with the
	// keys R1, R3 and so on.
	Tiers map[string]api.AccountLimits
}

// Unlimited returns the limits of an account without a configuration.
func Unlimited() *AccountLimits {
	return &AccountLimits{AccountLimits: api.AccountLimits{
		MaxMemory: -1, MaxStorage: -1, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1,
		MemoryMaxStreamBytes: -1, StorageMaxStreamBytes: -1,
	}}
}

// forOne returns the limits for streams with one replica. It returns false if the
// account has tiers, but none for one replica.
func (l *AccountLimits) forOne() (api.AccountLimits, bool) {
	if len(l.Tiers) == 0 {
		return l.AccountLimits, true
	}
	tier, ok := l.Tiers["R1"]
	return tier, ok
}

// Stream is the shared part of a stream. The stream itself belongs to its shard.
type Stream struct {
	acc    *Account
	name   string
	shard  *shard
	config atomic.Pointer[api.StreamConfig]

	backlog atomic.Int64 // bytes that wait for the end of a pause; the shard writes it, loops read it

	mu        sync.RWMutex // guards consumers; the shard changes them, loops read them
	consumers map[string]*Consumer

	asset   *streamAsset      // owned by the shard; nil until the stream is created
	created time.Time         // set when the stream is created, then fixed
	leave   map[string]func() // end the subscriptions to its subjects; owned by the controller

	restoring *upload // that it is being made from, nil for none; the controller's
	deferred  []*call // requests that wait for the end of a change; owned by the controller
}

// Consumer is the shared part of a consumer.
type Consumer struct {
	stream *Stream
	name   string
	asset  *consumerAsset // owned by the shard
	hidden bool           // it serves a mirror or source, so clients do not see it
	// acks is set if clients can acknowledge deliveries.
	acks atomic.Bool
}

// find returns the stream with that name, or nil if there is none or it is not
// served yet.
func (a *Account) find(name []byte) *Stream {
	if a.limits.Load() == nil {
		return nil
	}
	a.mu.RLock()
	s := a.streams[string(name)]
	a.mu.RUnlock()
	return s
}

// find returns the consumer with that name, or nil.
func (s *Stream) find(name []byte) *Consumer {
	s.mu.RLock()
	c := s.consumers[string(name)]
	s.mu.RUnlock()
	return c
}

// all returns the streams that are served, in no particular order.
func (a *Account) all() []*Stream {
	if a.limits.Load() == nil {
		return nil
	}
	return a.every()
}

// every returns the account's streams, even if its JetStream is off at the
// moment.
func (a *Account) every() []*Stream {
	a.mu.RLock()
	defer a.mu.RUnlock()
	list := make([]*Stream, 0, len(a.streams))
	for _, s := range a.streams {
		list = append(list, s)
	}
	return list
}

// Take implements Receiver for the subjects of a stream.
func (s *Stream) Take(in *Incoming) Verdict {
	if s.config.Load().Sealed && len(in.Reply) == 0 && in.Trace == nil {
		return Taken
	}
	f := &s.acc.js.feeders[in.Loop]
	i := f.batch(s.shard).add(itemPublish, in)
	i.stream = s
	if in.Trace != nil {
		i.traced = in.Trace.Stores(s.name)
	}
	return s.verdict(s.shard.verdict())
}
