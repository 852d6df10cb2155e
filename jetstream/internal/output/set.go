package output

import (
	"slices"
	"sync/atomic"

	"peregrine/jetstream/internal/budget"
	"peregrine/jetstream/internal/port"
)

// Set is the output of one shard.
type Set struct {
	core   port.Core
	budget *budget.Budget
	wake   func()

	// Owned by the shard.
	local     *Barrier
	active    []*Barrier // barriers that have output of this turn, or have failed
	ready     *batch     // output of this turn that waits for nothing; may be nil
	spare     []*batch
	turnBytes int64

	inFlight atomic.Int64 // bytes that loops have not delivered yet
}

// batch holds messages that leave together.
type batch struct {
	number    uint64 // in its barrier, from 1
	need      Mark   // the batch leaves when this mark is safe
	wholeTurn bool   // Seal raises need to the newest mark
	answers   bool   // it has output of Add, Answer or Then
	round     Round  // the batch also waits for this round; 0: none
	bytes     int64
	loops     []loopBatch
	calls     []func() // run after the messages were sent
	owed      []Waiter // see Queue.Owe
}

// loopBatch is the part of a batch for one loop.
type loopBatch struct {
	messages port.Batch // nil: empty
	bytes    int64
}

const (
	messageBytes = 256 // size that a message counts beside its header and payload
	sparesMax    = 16  // number of empty batches that a Set keeps
)

// NewSet returns the output of a shard whose own log is local. wake makes the shard run a turn.
func NewSet(core port.Core, b *budget.Budget, local Log, wake func()) *Set {
	s := &Set{core: core, budget: b, wake: wake}
	s.local = s.NewBarrier(local)
	return s
}

// Local returns the barrier of the shard's own log.
func (s *Set) Local() *Barrier { return s.local }

// TurnBytes returns the size of the messages of this turn.
func (s *Set) TurnBytes() int64 { return s.turnBytes }

// Room returns the bytes that the shard may still add to the undelivered output of earlier turns.
// The result is negative if consumers and gets have to wait; the shard is woken when that ends.
// Other barriers than Local do not count, because one stalled log must not stop the whole shard. The
// owner of such a barrier bounds it, see Barrier.Held.
func (s *Set) Room() int64 { return s.budget.Output() - s.inFlight.Load() - s.local.bytes }

// Congested reports whether the messages in flight alone exceed the limit.
func (s *Set) Congested() bool { return s.inFlight.Load() > s.budget.Output() }

// Empty reports whether the ready batch and the local barrier hold no output.
func (s *Set) Empty() bool { return s.ready == nil && s.local.empty() }

// Seal ends the batches of this turn, and sends all batches that need not wait.
func (s *Set) Seal() {
	s.turnBytes = 0
	if b := s.ready; b != nil {
		s.ready = nil
		s.send(b)
	}
	for _, l := range s.active {
		l.seal()
		l.Release()
	}
	s.active = slices.DeleteFunc(s.active, func(l *Barrier) bool {
		l.active = l.failed || l.open != nil
		return !l.active
	})
}

// Send sends messages of that size to a loop, past all queues. The caller must know that they
// overtake no output and reveal only safe changes, see Queue.Idle.
func (s *Set) Send(messages port.Batch, loop int, size int64) {
	s.Reserve(size)
	messages.Send(loop, func() { s.Delivered(size) })
}

// Reserve counts bytes as in flight until Delivered.
func (s *Set) Reserve(size int64) { s.inFlight.Add(size) }

// Delivered reports that bytes are no longer in flight.
func (s *Set) Delivered(size int64) {
	if now, half := s.inFlight.Add(-size), s.budget.Output()/2; now+size > half && now <= half {
		s.wake()
	}
}

func (s *Set) readyBatch() *batch {
	if s.ready == nil {
		s.ready = s.newBatch()
	}
	return s.ready
}

func (s *Set) newBatch() *batch {
	if n := len(s.spare); n > 0 {
		b := s.spare[n-1]
		s.spare = s.spare[:n-1]
		return b
	}
	return &batch{loops: make([]loopBatch, s.core.Loops())}
}

func (s *Set) add(b *batch, loop int, m *port.Outgoing) {
	s.open(b, loop, len(m.Header)+len(m.Payload)).Add(*m)
}

// open counts a message of that size, and returns the part of b to which the caller adds it.
func (s *Set) open(b *batch, loop, size int) port.Batch {
	part, n := &b.loops[loop], int64(size+messageBytes)
	if part.messages == nil {
		part.messages = s.core.Batch()
	}
	part.bytes += n
	b.bytes += n
	s.turnBytes += n
	return part.messages
}

// send passes the messages of b to their loops, runs its calls, and keeps its memory.
func (s *Set) send(b *batch) {
	for loop := range b.loops {
		if part := &b.loops[loop]; part.messages != nil {
			s.Send(part.messages, loop, part.bytes)
			*part = loopBatch{}
		}
	}
	for _, f := range b.calls {
		f()
	}
	clear(b.calls)
	clear(b.owed)
	*b = batch{loops: b.loops, calls: b.calls[:0], owed: b.owed[:0]}
	if len(s.spare) < sparesMax {
		s.spare = append(s.spare, b)
	}
}
