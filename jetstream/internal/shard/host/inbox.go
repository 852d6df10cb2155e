package host

import (
	"sync/atomic"

	"peregrine/internal/base/memory"
)

// Any goroutine may call the exported methods in this file.

// inbox holds the work that other goroutines send to a shard.
type inbox struct {
	list  postedList
	funcs []func() // taken from the list, for the next turn; belongs to the shard

	// These count what is posted and not handled yet. A get on a loop may overtake only the gets of other loops.
	getsOf []atomic.Int32 // by loop: batches that have only direct gets
	others atomic.Int32   // the other batches, and functions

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
	s.inbox.list.add(&b.link)
	if patient {
		s.engine.RingForLog()
	} else {
		s.engine.Ring()
	}
}

// Post runs f on the shard in its next turn. Streams may be paused then.
func (s *Shard) Post(f func()) {
	s.inbox.others.Add(1)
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

// doUrgently is Do for work that may overtake a flood of publishes.
func (st *Stream) doUrgently(f func()) {
	st.shard.Post(func() { st.submit(task{do: f, urgent: true}) })
}

// doFirst is Do for work that releases a resource of the whole shard. It overtakes the stream's backlog.
func (st *Stream) doFirst(f func()) {
	st.shard.Post(func() { st.submit(task{do: f, first: true}) })
}

// Waiting returns the number of batches and functions that the shard has not handled yet.
func (s *Shard) Waiting() int {
	n := int(s.inbox.others.Load())
	for i := range s.inbox.getsOf {
		n += int(s.inbox.getsOf[i].Load())
	}
	return n
}

// Backlog returns the size of the work that waits for the end of a pause, in bytes.
func (st *Stream) Backlog() int64 { return st.backlog.bytes.Load() }

// collect moves the batches of the inbox to s.work, and returns its functions.
func (s *Shard) collect() (funcs []func()) {
	s.takeBatches()
	funcs, s.inbox.funcs = s.inbox.funcs, nil
	if len(funcs) > 0 {
		s.inbox.others.Add(-int32(len(funcs)))
	}
	return funcs
}

// takeBatches moves the batches of the inbox to s.work, and keeps its functions for collect.
func (s *Shard) takeBatches() {
	for p := s.inbox.list.take(); p != nil; {
		b := p.batch
		f := p.f
		next := p.next
		p.next = nil // a batch in the pool must not keep others
		p = next
		if b == nil {
			s.inbox.funcs = append(s.inbox.funcs, f)
			continue
		}
		if b.forFollower && s.engine.Rung() { // an entry may have arrived before the get, and after raft's part of this step
			b.notBefore = s.leaders.Turn() + 1
		}
		s.work = append(s.work, b)
	}
}

// afterItems runs f when the streams have got the items that the shard has collected so far.
func (s *Shard) afterItems(f func()) {
	if len(s.work) == 0 {
		f()
		return
	}
	last := s.work[len(s.work)-1]
	last.after = append(last.after, f)
}

// handled frees a batch, and lets clients go on if the inbox has room.
func (s *Shard) handled(b *Batch) {
	bytes := s.inbox.bytes.Add(-int64(b.bytes))
	msgs := s.inbox.msgs.Add(-int64(len(b.items)))
	from := bytes + int64(b.bytes)
	b.counter.Add(-1)
	for _, f := range b.after {
		f()
	}
	b.after = nil
	b.release()
	s.inboxShrunk(from, bytes, msgs)
}
