package host

import (
	"slices"
	"sync/atomic"

	"peregrine/internal/base/memory"
)

// Any goroutine may call the exported methods in this file.

// inbox holds the work that other goroutines send to a shard.
type inbox struct {
	list    postedList
	forIdle atomic.Bool // the list has work for a stream that had none

	// These are taken from the list, for the next turn. They belong to the shard.
	funcs    []func()
	deferred *posted

	// These count what is posted and not handled yet. A get on a loop may overtake only the gets of other loops.
	getsOf []atomic.Int32 // by loop: batches that have only direct gets
	others atomic.Int32   // the other batches, and functions
	calls  atomic.Int32   // the functions among others

	bytes     memory.Counter // of batches that are not handled yet
	msgs      atomic.Int64
	full      atomic.Bool
	backlogs  memory.Counter // sum of Stream.backlog and gets.size
	credited  atomic.Int64   // the part of bytes and backlogs that credit bounds, see PostNumbered
	holdsLink atomic.Bool
}

// Publishers wake the shard at once if its inbox has so many messages or bytes, because the disk
// would otherwise wait while the shard handles them.
const (
	WakeItems = 32
	wakeBytes = 32 << 10
)

// Post sends a batch to its shard, which owns the batch from now on.
func (b *Batch) Post() {
	s := b.shard
	bytes := s.inbox.bytes.Add(int64(b.bytes))
	msgs := s.inbox.msgs.Add(int64(len(b.items)))
	patient := msgs < WakeItems && bytes < wakeBytes && b.onlyForLog()
	if b.others < len(b.items) {
		b.posted = s.config.Env.Now()
	}
	b.link.batch = b
	b.counter = &s.inbox.others
	if b.hasOnlyGets() {
		b.counter = &s.inbox.getsOf[b.items[0].Loop]
	}
	b.counter.Add(1)
	forIdle := b.countArrivals()
	s.inbox.list.add(&b.link)
	if forIdle && !s.inbox.forIdle.Load() {
		s.inbox.forIdle.Store(true)
	}
	if patient {
		s.engine.RingForLog()
	} else {
		s.engine.Ring()
	}
}

// countArrivals counts the items for their streams, and reports whether one of those was idle.
func (b *Batch) countArrivals() (idle bool) {
	for from, end := 0, 0; from < len(b.items); from = end {
		st := b.items[from].stream
		for end < len(b.items) && b.items[end].stream == st {
			end++
		}
		n := int64(end - from)
		total := st.arrivals.items.Add(n)
		idle = idle || (total == n && !st.share.scheduled.Load())
	}
	return idle
}

// Post runs f on the shard in its next turn. Streams may be paused then.
func (s *Shard) Post(f func()) {
	s.inbox.others.Add(1)
	s.inbox.calls.Add(1)
	s.inbox.list.add(&posted{f: f})
	s.engine.Ring()
}

// Do runs f on the shard in its next turn, when no stream is paused. So f may use all streams, but
// it makes them wait for a long request, and overtakes their backlogs. Stream.Do is for work on one
// stream.
func (s *Shard) Do(f func()) {
	s.Post(func() {
		s.endPauses()
		f()
	})
}

// Do runs f as a task of the stream, after the stream's earlier work. f may use only this stream.
func (st *Stream) Do(f func()) { st.shard.Post(func() { st.submit(task{do: f}) }) }

// request is Do for the work of clients, which shares the shard's time with the other streams.
func (st *Stream) request(t task) { st.shard.Post(func() { st.submitFairly(t) }) }

// doUrgently is request for work that may overtake a flood of publishes.
func (st *Stream) doUrgently(f func()) { st.request(task{do: f, urgent: true}) }

// doFirst is request for work that releases a resource of the whole shard. It overtakes the stream's backlog.
func (st *Stream) doFirst(f func()) { st.request(task{do: f, first: true}) }

// Waiting returns the number of batches and functions that the shard has not handled yet.
func (s *Shard) Waiting() int {
	n := int(s.inbox.others.Load())
	for i := range s.inbox.getsOf {
		n += int(s.inbox.getsOf[i].Load())
	}
	return n
}

// collect passes the items of the inbox to their streams, and returns its functions.
func (s *Shard) collect() (funcs []func()) {
	s.takeBatches(true)
	funcs, s.inbox.funcs = s.inbox.funcs, nil
	if len(funcs) > 0 {
		s.inbox.others.Add(-int32(len(funcs)))
		s.inbox.calls.Add(-int32(len(funcs)))
	}
	return funcs
}

// takeBatches passes the items of the inbox to their streams, and keeps its functions for collect.
//
// An entry may have arrived before a get for a follower, and after raft's part of this step. With mayDefer, the batch of such a get
// and all later work therefore wait for the next turn.
func (s *Shard) takeBatches(mayDefer bool) {
	in := &s.inbox
	if in.forIdle.Load() {
		in.forIdle.Store(false)
	}
	s.takePosted(in.deferred, false)
	in.deferred = s.takePosted(in.list.take(), mayDefer)
}

func (s *Shard) takePosted(p *posted, mayDefer bool) (deferred *posted) {
	for p != nil {
		switch b := p.batch; {
		case b == nil:
			s.inbox.funcs = append(s.inbox.funcs, p.f)
		case mayDefer && b.forFollower && s.engine.Rung():
			return p
		default:
			b.distribute()
		}
		next := p.next
		p.next = nil // a batch in the pool must not keep others
		p = next
	}
	return nil
}

// distribute divides a batch into runs, and schedules their streams.
func (b *Batch) distribute() {
	b.runs = slices.Grow(b.runs, len(b.items)) // streams point to the elements
	for from, end := 0, 0; from < len(b.items); from = end {
		st := b.items[from].stream
		p := inOrder
		reorders := st.grouped && st.arrivals.long()
		if reorders {
			p = b.items[from].priority()
		}
		size, yields := int64(0), true
		for ; end < len(b.items) && b.items[end].stream == st && (!reorders || b.items[end].priority() == p); end++ {
			size += b.items[end].Size()
			yields = yields && b.items[end].yields()
		}
		if yields {
			p = yielding
		}
		b.runs = append(b.runs, run{batch: b, items: b.items[from:end]})
		st.arrivals.add(&b.runs[len(b.runs)-1], p, size)
		st.Schedule()
	}
	b.runsLeft = len(b.runs)
}

// afterItems runs f when the stream has taken the items that the shard has collected so far.
func (st *Stream) afterItems(f func()) {
	if st.arrivals.first == nil {
		f()
		return
	}
	st.arrivals.add(&run{after: f}, inOrder, 0)
}

// endRun frees a batch after its last run, and lets clients go on if the inbox has room.
func (s *Shard) endRun(b *Batch) {
	if b.runsLeft--; b.runsLeft > 0 {
		return
	}
	bytes := s.inbox.bytes.Add(-int64(b.bytes))
	msgs := s.inbox.msgs.Add(-int64(len(b.items)))
	from := bytes + int64(b.bytes)
	b.counter.Add(-1)
	b.release()
	s.inboxShrunk(from, bytes, msgs)
}
