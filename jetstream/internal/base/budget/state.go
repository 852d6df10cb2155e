package budget

import (
	"math/bits"
	"strings"

	"peregrine/internal/base/memory"
)

// Kinds is a set of the kinds of state that clients can make grow. Servers tell each other these numbers.
type Kinds uint8

// These are the kinds of state.
const (
	Subjects  Kinds = 1 << iota // of streams in files
	IDs                         // of the duplicate windows
	Timers                      // TTLs of messages, and schedules
	Consumers                   // with their configurations
	Pending                     // messages that wait for their acknowledgement
	Pulls                       // pull requests that wait for messages
	Sessions                    // of MQTT, with their filters
	Messages                    // of streams in memory, only under a hard limit; they are no part of State
)

var kindNames = [...]string{
	"subjects", "message ids", "TTLs and schedules", "consumers", "pending messages", "waiting pull requests", "MQTT sessions",
	"messages of streams in memory",
}

// String lists the kinds for an error or a log line.
func (k Kinds) String() string {
	var names []string
	for i, name := range kindNames {
		if k&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// State has the bytes of each kind, in the order of the constants.
type State [len(kindNames) - 1]int64

// Sum returns the bytes of all kinds.
func (s State) Sum() (sum int64) {
	for _, bytes := range s {
		sum += bytes
	}
	return sum
}

// Status compares the state with its limit.
type Status struct {
	State    State
	Limit    int64
	Near     bool  // the state has reached four fifths of the limit
	Refused  Kinds // these must not grow
	Overfull bool  // Headroom is used up, so followers take no messages
}

// Keep adds to the state of one kind.
func (b *Budget) Keep(kind Kinds, bytes int64) {
	if bytes == 0 {
		return
	}
	b.Pool(memory.StreamState).Add(bytes)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.status.State[bits.TrailingZeros8(uint8(kind))] += bytes
	b.review()
}

// Set replaces the state of one kind.
func (b *Budget) Set(kind Kinds, bytes int64) {
	b.mu.Lock()
	old := &b.status.State[bits.TrailingZeros8(uint8(kind))]
	change := bytes - *old
	*old = bytes
	b.mu.Unlock()
	if change != 0 {
		b.Pool(memory.StreamState).Add(change)
		b.divide()
	}
}

// Refused returns the kinds of state that must not grow at present.
func (b *Budget) Refused() Kinds { return Kinds(b.refused.Load()) }

// Status returns the present status.
func (b *Budget) Status() Status {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.status
}

// Watch calls changed now, and after each change of Near, Refused or Overfull. changed must not block or use the budget.
func (b *Budget) Watch(changed func(Status)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.changed = changed
	changed(b.status)
}

// judge updates the status. A warning and a refusal end below their thresholds, so that a steady load does not switch them
// with each message. The caller holds the lock.
func (b *Budget) judge() {
	s, old := &b.status, b.status
	all, limit := b.tree.State()
	sum := s.State.Sum()
	s.Limit = limit
	s.Refused = 0
	if b.Pool(memory.Streams).Enforced() {
		others := all - b.Pool(memory.StreamState).Used()
		others += max(b.Pool(memory.Unaccounted).Used()-b.tree.Heap()/4, 0) // so much is no garbage
		s.Limit = max(limit-others, limit/4)
	}
	if b.rejectsMessages() {
		s.Refused = Messages
	}
	headroom := b.Headroom()
	s.Overfull = headroom < -b.least()/8 || (old.Overfull && headroom < 0) // an aborted snapshot stays within this margin
	s.Near = sum >= s.Limit/5*4 || (old.Near && sum >= s.Limit/10*7)
	for i, bytes := range s.State {
		kind := Kinds(1) << i
		limit := s.Limit
		if old.Refused&kind != 0 {
			limit -= limit / 32
		}
		if sum >= limit && bytes >= limit/16 { // one kind alone must not stop all others
			s.Refused |= kind
		}
	}
	b.refused.Store(uint32(s.Refused))
	if b.changed != nil && (s.Near != old.Near || s.Refused != old.Refused || s.Overfull != old.Overfull) {
		b.changed(*s)
	}
}
