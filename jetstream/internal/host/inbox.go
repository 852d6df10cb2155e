package host

import (
	"sync"
	"sync/atomic"
)

// Any goroutine may call the exported methods in this file.

// inbox holds the work that other goroutines send to a shard.
type inbox struct {
	mu      sync.Mutex // guards batches and funcs
	batches []*Batch
	funcs   []func()

	bytes, msgs atomic.Int64 // of batches that are not handled yet
	full        atomic.Bool
	backlogs    atomic.Int64 // sum of Stream.backlog
	holdsLink   atomic.Bool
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
	bytes, msgs := s.inbox.bytes.Add(int64(b.bytes)), s.inbox.msgs.Add(int64(len(b.items)))
	patient := msgs < WakeItems && bytes < wakeBytes && b.onlyForLog()
	s.inbox.mu.Lock()
	s.inbox.batches = append(s.inbox.batches, b)
	s.inbox.mu.Unlock()
	if patient {
		s.engine.RingForLog()
	} else {
		s.engine.Ring()
	}
}

// Post runs f on the shard in its next turn. Streams may be paused then.
func (s *Shard) Post(f func()) {
	s.inbox.mu.Lock()
	s.inbox.funcs = append(s.inbox.funcs, f)
	s.inbox.mu.Unlock()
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

// Waiting returns the number of batches and functions in the inbox.
func (s *Shard) Waiting() int {
	s.inbox.mu.Lock()
	defer s.inbox.mu.Unlock()
	return len(s.inbox.batches) + len(s.inbox.funcs)
}

// Backlog returns the size of the work that waits for the end of a pause, in bytes.
func (st *Stream) Backlog() int64 { return st.backlog.Load() }

// collect moves the batches of the inbox to s.work, and returns its functions.
func (s *Shard) collect() (funcs []func()) {
	s.inbox.mu.Lock()
	defer s.inbox.mu.Unlock()
	s.takeBatches()
	funcs, s.inbox.funcs = s.inbox.funcs, nil
	return funcs
}

// takeBatches moves the batches of the inbox to s.work. The caller holds the inbox's mutex.
func (s *Shard) takeBatches() {
	for _, b := range s.inbox.batches {
		if b.forFollower && s.engine.Rung() { // an entry may have arrived before the get, and after raft's part of this step
			b.notBefore = s.leaders.Turn() + 1
		}
	}
	s.work = append(s.work, s.inbox.batches...)
	clear(s.inbox.batches)
	s.inbox.batches = s.inbox.batches[:0]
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
	bytes, msgs := s.inbox.bytes.Add(-int64(b.bytes)), s.inbox.msgs.Add(-int64(len(b.items)))
	from := bytes + int64(b.bytes)
	for _, f := range b.after {
		f()
	}
	b.after = nil
	b.release()
	s.inboxShrunk(from, bytes, msgs)
}
