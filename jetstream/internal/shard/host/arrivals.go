package host

import (
	"sync/atomic"

	"peregrine/internal/base/invariant"
)

// arrivals is a stream's part of the inbox: its items that no task has taken yet. They stay in the memory of their batches.
//
// Invariant: every run after barrier yields, so a run that overtakes passes only publishes (I1).
type arrivals struct {
	items atomic.Int64 // loops count an item before they post it

	// Owned by the shard.
	first, last *run
	barrier     *run // the newest run that does not yield; may be nil
	bytes       int64
}

// A run is a sequence of neighbouring items of a batch for one stream, or a function that follows the earlier runs.
type run struct {
	next  *run
	batch *Batch
	items []Item
	after func()
}

// long reports whether the work of consumers may overtake publishes.
func (a *arrivals) long() bool { return a.items.Load() >= overtakeItems || a.bytes >= overtakeBytes }

// add queues a run whose items all have at least that priority, and have size bytes.
func (a *arrivals) add(r *run, p priority, size int64) {
	a.bytes += size
	before := a.last
	if p == overtaking {
		before = a.barrier
	}
	if invariant.Enabled && before != a.last && !a.onlyYieldsAfter(before) {
		panic("host: a run overtakes a request")
	}
	link := &a.first
	if before != nil {
		link = &before.next
	}
	r.next = *link
	*link = r
	if r.next == nil {
		a.last = r
	}
	if p != yielding {
		a.barrier = r
	}
}

// onlyYieldsAfter reports whether the run after r, or the first one if r is nil, has only publishes.
func (a *arrivals) onlyYieldsAfter(r *run) bool {
	next := a.first
	if r != nil {
		next = r.next
	}
	return (&task{items: next.items}).onlyYields()
}

// take removes the first n items of the first run, which have size bytes. It reports whether that has ended the run.
func (a *arrivals) take(n int, size int64) (ended bool) {
	r := a.first
	r.items = r.items[n:]
	a.bytes -= size
	left := a.items.Add(-int64(n))
	if invariant.Enabled && (left < 0 || a.bytes < 0) {
		panic("host: a stream has taken more items than have arrived")
	}
	if len(r.items) > 0 {
		return false
	}
	a.first = r.next
	if a.last == r {
		a.last = nil
	}
	if a.barrier == r {
		a.barrier = nil
	}
	return true
}
