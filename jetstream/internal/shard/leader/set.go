package leader

import (
	"slices"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/consumer"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/state/output"
	"peregrine/jetstream/stream"
)

// Set is the state that the leaders of one shard share.
type Set struct {
	shared Shared
	output *output.Set

	now     int64  // wall time, in Unix nanoseconds
	offset  int64  // now minus the steady time, see clock.go
	turn    uint64 // number of this turn
	timers  timers.Heap
	effects stream.Effects
	scratch output.Scratch
	window  consumer.Window

	dirty   []*Consumer // have changes to store
	moved   []*Source   // have a position to store
	warm    []*Consumer // may hold memory for deliveries
	coolAt  int64       // time of the next look at warm
	fetches fetches

	heldCopies memory.Counter // messages of sources that wait for room in their streams
	interest   interestCache
	advised    advisorySubject
}

// NewSet returns the set of a shard with that output.
func NewSet(shared Shared, out *output.Set) *Set {
	s := &Set{shared: shared, output: out, now: shared.Env.Now(), timers: timers.NewHeap(shared.Env.Log)}
	s.fetches.counted.Attach(shared.Budget.Pool(memory.ReadCaches))
	s.heldCopies.Attach(shared.Budget.Pool(memory.HeldCopies))
	return s
}

// BeginTurn starts a turn of the shard at that steady time.
func (s *Set) BeginTurn(now int64) {
	s.SetNow(now)
	s.turn++
}

// Turn returns the number of the current turn.
func (s *Set) Turn() uint64 { return s.turn }

// Now returns the steady time of the running work.
func (s *Set) Now() int64 { return s.now - s.offset }

// SetNow changes the time for work outside a turn, or for work that has waited.
func (s *Set) SetNow(now int64) { s.now = now + s.offset }

// SwapEffects exchanges the effects of the running operation. A task saves its effects when it pauses, and restores them when it resumes.
func (s *Set) SwapEffects(other *stream.Effects) { s.effects, *other = *other, s.effects }

// FireTimers runs the timers that are due, until stop returns true. more means that some have work for the next turn.
func (s *Set) FireTimers(stop func() bool) (more bool) { return s.timers.Fire(s.now, stop) }

// NextWake returns the steady time at which the leaders need a turn. ok is false if they need none.
func (s *Set) NextWake() (at int64, ok bool) {
	at, ok = s.timers.Next()
	if len(s.warm) > 0 && (!ok || s.coolAt < at) {
		return s.coolAt - s.offset, true
	}
	return nanos.Add(at, -s.offset), ok
}

// EndTurn stores the changes of the turn, and frees memory of idle consumers.
func (s *Set) EndTurn() {
	s.CommitConsumers()
	s.savePositions()
	s.limitFetches()
	s.window.Clear()
	s.fetches.resume(s)
	s.cool()
	s.fetches.counted.Set(s.fetches.bytes)
}

// CommitConsumers stores the changes of consumers. It uses only memory.
func (s *Set) CommitConsumers() {
	for _, c := range s.dirty {
		c.dirty = false
		if !c.gone {
			_ = c.commit() // the engine reports a consumer that has stopped
		}
	}
	clear(s.dirty)
	s.dirty = s.dirty[:0]
}

// coolAfter is the time in nanoseconds after which an unused consumer gives memory back.
const coolAfter = int64(2e9)

// warmUp records that a consumer may hold memory for deliveries.
func (s *Set) warmUp(c *Consumer) {
	if !c.warm {
		if len(s.warm) == 0 {
			s.coolAt = s.now + coolAfter
		}
		c.warm = true
		s.warm = append(s.warm, c)
	}
}

// cool frees the memory of consumers that have been idle for a while.
func (s *Set) cool() {
	if len(s.warm) == 0 || s.now < s.coolAt {
		return
	}
	s.coolAt = s.now + coolAfter
	s.warm = slices.DeleteFunc(s.warm, func(c *Consumer) bool {
		if !c.gone && !c.stream.host.Paused() && s.shared.Budget.Tree().Hard() {
			c.rules.Compact()
		}
		if c.stream.host.Paused() || (!c.gone && (c.rules.Clients().LastUsed() > s.now-coolAfter || !c.rules.Cool())) {
			return false
		}
		c.dropFetch()
		c.settled = nil
		c.warm = false
		return true
	})
	if len(s.warm) == 0 {
		s.warm = nil
	}
}

// Resources are what the leaders of a shard hold beside their streams and consumers.
type Resources struct {
	Timers     int
	Stalled    []string // owners of timers that make no progress
	Fetching   int      // consumers with memory for reads from disk
	FetchBytes int64    // that memory
}

// Resources returns the current resources.
func (s *Set) Resources() Resources {
	return Resources{Timers: s.timers.Len(), Stalled: s.timers.Stalled(), Fetching: s.fetches.count(), FetchBytes: s.fetches.bytes}
}
