package directory

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
)

// Account is the JetStream of one account. Its exported fields are immutable.
type Account struct {
	Name      string
	Namespace port.Namespace
	// Scope precedes the stream in the long form of ack and flow control subjects: the domain
	// or "_", and the hash of the account, each followed by a dot.
	Scope []byte
	// Flow receives the answers to flow control for a consumer that subscribes to them. It is nil in a cluster, where replicas do.
	Flow port.Receiver
	Counters
	// Memory is the part of the memory budget that the account has reserved.
	Memory memory.Account

	directory *Directory
	limits    atomic.Pointer[Limits] // nil: the account has no JetStream

	// replicated has the part of the counters' sizes that belongs to streams with 2 to 5 replicas.
	replicated [api.MaxReplicas - 1]struct{ memory, storage total }
	remote     atomic.Pointer[Usage] // nil without a cluster

	// invalid is the number of invalid requests in the second invalidAt.
	invalid, invalidAt atomic.Int64

	streams   names[Stream]
	consumers atomic.Int32 // of streams, without hidden ones
	messages  total

	mu sync.RWMutex // guards all fields below
	// mirrors has the streams that answer direct gets for an origin on another server, by the
	// name of the origin.
	mirrors map[string]*Stream
	// followers has the mirrors and sources of each origin in this account, by the name of the
	// origin. The numbers give their order.
	followers    map[string]map[Follower]uint64
	lastFollower uint64
}

// Limits are the JetStream limits of an account. -1 is no limit.
type Limits struct {
	api.AccountLimits
	// Tiers replace the limits by limits for each number of replicas, with the keys R1, R3 and so on.
	Tiers map[string]api.AccountLimits
}

// Follower copies messages from a stream of its own account.
type Follower interface {
	// OriginCreated reports that the stream now exists. Any goroutine may call it.
	OriginCreated()
}

// Limits returns the account's limits, which are immutable. It returns nil if the account has no
// JetStream.
func (a *Account) Limits() *Limits { return a.limits.Load() }

// Capacity returns the limits of the account's server.
func (a *Account) Capacity() *Capacity { return a.directory.Capacity() }

// System returns the system account of the account's server, or nil.
func (a *Account) System() port.Namespace { return a.directory.System() }

// Enabled reports whether the account has JetStream.
func (a *Account) Enabled() bool { return a.limits.Load() != nil }

// SetLimits replaces the account's limits. nil turns its JetStream off.
func (a *Account) SetLimits(l *Limits) {
	d := a.directory
	d.mu.Lock()
	defer d.mu.Unlock()
	old := a.limits.Swap(l)
	switch {
	case d.accounts[a.Name] != a:
	case old == nil && l != nil:
		d.enabled++
	case old != nil && l == nil:
		d.enabled--
	}
}

// Stream returns a served stream, or nil.
func (a *Account) Stream(name []byte) *Stream {
	if !a.Enabled() {
		return nil
	}
	return a.streams.find(name)
}

// Streams returns the served streams, ordered by name.
func (a *Account) Streams() (list []*Stream) {
	a.streams.read(func(all map[string]*Stream) { list = slices.Collect(maps.Values(all)) })
	slices.SortFunc(list, func(s, t *Stream) int { return cmp.Compare(s.Name, t.Name) })
	return list
}

// HasStreams reports whether a stream is served.
func (a *Account) HasStreams() (has bool) {
	a.streams.read(func(all map[string]*Stream) { has = len(all) > 0 })
	return has && a.Enabled()
}

// AddStream makes a stream visible.
func (a *Account) AddStream(s *Stream) {
	a.streams.change(func(all map[string]*Stream) {
		all[s.Name].setServed(false)
		s.setServed(true)
		all[s.Name] = s
	})
}

// RemoveStream undoes AddStream.
func (a *Account) RemoveStream(name string) {
	a.streams.change(func(all map[string]*Stream) {
		all[name].setServed(false)
		delete(all, name)
	})
}

// RemoveHandle is RemoveStream, unless another stream has taken the name.
func (a *Account) RemoveHandle(s *Stream) {
	a.streams.change(func(all map[string]*Stream) {
		if all[s.Name] == s {
			s.setServed(false)
			delete(all, s.Name)
		}
	})
}

// Mirror returns a stream that answers direct gets for a stream on another server, or nil.
func (a *Account) Mirror(origin []byte) *Stream {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.mirrors[string(origin)]
}

// SetMirror records whether s answers direct gets for an origin.
func (a *Account) SetMirror(origin string, s *Stream, answers bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case !answers && a.mirrors[origin] == s:
		delete(a.mirrors, origin)
	case answers && a.mirrors[origin] == nil:
		if a.mirrors == nil {
			a.mirrors = make(map[string]*Stream)
		}
		a.mirrors[origin] = s
	}
}

// AddFollower records that f copies from the stream origin.
func (a *Account) AddFollower(origin string, f Follower) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.followers == nil {
		a.followers = make(map[string]map[Follower]uint64)
	}
	if a.followers[origin] == nil {
		a.followers[origin] = make(map[Follower]uint64)
	}
	a.lastFollower++
	a.followers[origin][f] = a.lastFollower
}

// RemoveFollower undoes AddFollower.
func (a *Account) RemoveFollower(origin string, f Follower) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.followers[origin], f)
	if len(a.followers[origin]) == 0 {
		delete(a.followers, origin)
	}
}

// Followers returns the followers of a stream, oldest first.
func (a *Account) Followers(origin string) []Follower {
	a.mu.RLock()
	defer a.mu.RUnlock()
	order := a.followers[origin]
	return slices.SortedFunc(maps.Keys(order), func(f, g Follower) int { return cmp.Compare(order[f], order[g]) })
}

// Content sums up streams. Only the leader of a stream counts its consumers and messages.
type Content struct {
	Streams, Consumers int // that clients can see
	Messages, Bytes    uint64
}

// Content returns the sum for the served streams, without a visit to any of them.
func (a *Account) Content() Content {
	memory, storage := a.Usage()
	c := Content{Consumers: int(a.consumers.Load()), Messages: uint64(a.messages.exact()), Bytes: memory + storage}
	a.streams.read(func(all map[string]*Stream) { c.Streams = len(all) })
	return c
}

// CountCall counts an answered request, for the account and for the server.
func (a *Account) CountCall(failed bool) {
	a.calls.Add(1)
	a.directory.calls.Add(1)
	if failed {
		a.errors.Add(1)
		a.directory.errors.Add(1)
	}
}

// CountInvalid counts a request with invalid JSON, and returns their number in this second.
func (a *Account) CountInvalid(second int64) int64 {
	if a.invalidAt.Swap(second) != second {
		a.invalid.Store(0)
	}
	return a.invalid.Add(1)
}
