package output

import (
	"slices"

	"peregrine/internal/base/backpressure"
	"peregrine/internal/base/memory"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/port"
)

// Set is the output of one shard.
type Set struct {
	core   port.Core
	budget *budget.Budget
	wake   func()
	// spreader is core, if that has enough loops to take work from the shard. Otherwise it is nil.
	spreader port.Spreader

	// Owned by the shard.
	local     *Barrier
	active    []*Barrier // barriers that have output of this turn, or have failed
	ready     *batch     // output of this turn that waits for nothing; may be nil
	spare     []*batch
	turnBytes int64
	timing    timing

	held     memory.Counter // bytes behind all barriers
	inFlight memory.Counter // bytes that loops have not delivered yet
}

// batch holds messages that leave together.
type batch struct {
	number    uint64 // in its barrier, from 1
	need      Mark   // the batch leaves when this mark is safe
	wholeTurn bool   // Seal raises need to the newest mark
	answers   bool   // it has output of Add, Answer or Then
	round     Round  // the batch also waits for this round; 0: none
	bytes     int64
	loops     []loopBatch // those with messages, in the order of their numbers
	calls     []func()    // run after the messages were sent
	owed      []Waiter    // the waiters that have an answer in this batch

	safe    func() Mark // of its only queue, see Queue.SetSafe; nil: the batch overtakes none
	follows uint64      // with safe: the number of the queue's previous batch
}

// loopBatch is the part of a batch for one loop.
type loopBatch struct {
	loop     int
	messages port.Batch
	bytes    int64
}

const (
	messageBytes = 256 // size that a message counts beside its header and payload
	sparesMax    = 16  // number of empty batches that a Set keeps
	spreadLoops  = 4   // least number of loops that take work from a shard
	spreadParts  = 8   // least number of loops of a batch that wake each other
	costBytes    = 512 // bytes that cost a loop as much as a small message
)

// NewSet returns the output of a shard whose own log is local. wake makes the shard run a turn.
func NewSet(core port.Core, b *budget.Budget, local Log, wake func()) *Set {
	s := &Set{core: core, budget: b, wake: wake}
	s.held.Attach(b.Pool(memory.Deliveries))
	s.inFlight.Attach(b.Pool(memory.Deliveries))
	s.local = s.NewBarrier(local)
	if core.Loops() >= spreadLoops {
		s.spreader, _ = core.(port.Spreader)
	}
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
func (s *Set) Room() int64 {
	if s.budget.OutboundFull() {
		return -1
	}
	return s.budget.Output() - s.inFlight.Load() - s.local.bytes
}

// Congested reports whether the messages in flight alone exceed the limit.
func (s *Set) Congested() bool { return s.inFlight.Load() > s.budget.Output() }

// Pressure implements backpressure.Cause for republished messages. Its limit is above that of consumers, so that they do not
// starve publishers.
func (s *Set) Pressure() backpressure.Distance {
	return backpressure.LocalIf(s.inFlight.Load() > 2*s.budget.Output())
}

// Spreads reports whether Queue.AddLater may be used.
func (s *Set) Spreads() bool { return s.spreader != nil }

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
		l.active = l.failed || len(l.open) > 0
		return !l.active
	})
	s.sealTiming()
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
	return new(batch)
}

func (s *Set) add(b *batch, loop int, m *port.Outgoing) {
	s.open(b, loop, 1, len(m.Header)+len(m.Payload)).Add(*m)
}

// open counts messages with size bytes in all, and returns the part of b to which the caller adds them.
func (s *Set) open(b *batch, loop, messages, size int) port.Batch {
	at, end := 0, len(b.loops)
	for at < end { // the search of package slices needs a call for each step
		if middle := (at + end) / 2; b.loops[middle].loop < loop {
			at = middle + 1
		} else {
			end = middle
		}
	}
	if at == len(b.loops) || b.loops[at].loop != loop {
		b.loops = slices.Insert(b.loops, at, loopBatch{loop: loop, messages: s.core.Batch()})
	}
	part := &b.loops[at]
	n := int64(size + messages*messageBytes)
	part.bytes += n
	b.bytes += n
	s.turnBytes += n
	return part.messages
}

// send passes the messages of b to their loops, runs its calls, and keeps its memory.
func (s *Set) send(b *batch) {
	if s.spreader != nil && len(b.loops) >= spreadParts {
		s.Reserve(b.bytes)
		s.spreader.SendAll(len(b.loops), func(i int) (port.Batch, int, func()) {
			part := &b.loops[i]
			size := b.loops[i].bytes
			return part.messages, part.loop, func() { s.Delivered(size) }
		})
	} else {
		for _, part := range b.loops {
			s.Send(part.messages, part.loop, part.bytes)
		}
	}
	for _, f := range b.calls {
		f()
	}
	clear(b.loops)
	clear(b.calls)
	clear(b.owed)
	*b = batch{loops: b.loops[:0], calls: b.calls[:0], owed: b.owed[:0]}
	if len(s.spare) < sparesMax {
		s.spare = append(s.spare, b)
	}
}
