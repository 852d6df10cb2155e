package leader

import "peregrine/internal/base/memory"

const (
	runDeliveries = 256 // messages that a consumer may deliver in one run
	// While more than scarceEighths/8 of the memory for outbound data is in use, a consumer delivers only scarceDeliveries messages
	// in a turn, because it learns of a slow reader only after the turn.
	scarceEighths, scarceDeliveries = 5, 4

	turnCost = 256 // makes the host end its turn
)

// Ready returns the number of consumers that wait for DeliverNext.
func (s *Stream) Ready() int { return s.ready.Len() }

// enqueue adds a consumer to those that wait for DeliverNext.
func (s *Stream) enqueue(c *Consumer) {
	s.ready.Push(c)
	s.host.Schedule()
}

// DeliverNext runs the consumer that has been ready for the longest time. It returns the cost, in the unit of Work.Cost.
func (s *Stream) DeliverNext() (cost int) {
	w := Work{consumer: s.ready.Pop(), budget: runDeliveries}
	if w.consumer.gone {
		return 1
	}
	if b := s.set.shared.Budget.Tree(); b.Hard() && b.Pool(memory.Outbound).Used() > b.Pool(memory.Outbound).Limit()/8*scarceEighths {
		if w.consumer.ranIn == s.set.turn {
			s.ready.Push(w.consumer)
			return turnCost
		}
		w.consumer.ranIn = s.set.turn
		w.budget = scarceDeliveries
	}
	state := w.consumer.asset.State
	before := state.Delivered().Delivery
	more := s.host.Run(w)
	if !more {
		w.budget = int(min(state.Delivered().Delivery-before, runDeliveries))
	}
	if more && w.consumer.strict() { // the log syncs one part while the next turn makes another
		return 2 * w.Cost()
	}
	return max(w.Cost(), 1)
}

// Work is a task that a leader gives to its Host: the deliveries of a consumer, or the tick of a
// timer. It is a value, so that a task needs no allocation.
type Work struct {
	consumer *Consumer // delivers at most budget messages
	budget   int
	ticker   ticker
}

// ticker is a stream, consumer or source with work at a certain time.
type ticker interface {
	// tick does the work that is due, see timers.Owner.
	tick() (more bool)
	ended() bool
}

// Run does the work. more means that a part is left. The zero Work does nothing.
func (w *Work) Run() (more bool) {
	switch {
	case w.consumer != nil:
		return w.consumer.run(w.budget)
	case w.ticker != nil:
		return w.ticker.tick()
	}
	return false
}

// Cancel is called for work that has waited for the end of a pause. It returns true if the work must
// not run any more: its owner has ended, or its deliveries have to wait for the loops.
func (w *Work) Cancel() bool {
	if c := w.consumer; c != nil && c.set.output.Congested() {
		c.stream.enqueue(c) // c.ready is still set
		return true
	}
	return w.ticker != nil && w.ticker.ended()
}

// ForConsumer reports whether the work is the deliveries or the tick of a consumer.
func (w *Work) ForConsumer() bool {
	_, ticks := w.ticker.(*Consumer)
	return w.consumer != nil || ticks
}

// Cost estimates the work in units of one published message.
func (w *Work) Cost() int { return w.budget / 4 }

// fireLast runs the tick of a consumer or source after the requests that wait for its stream.
// Otherwise the tick would miss acknowledgements, pull requests and heartbeats that have arrived in time.
func (s *Stream) fireLast(t ticker) (more bool) {
	if t.ended() {
		return t.tick()
	}
	return s.host.RunLast(Work{ticker: t})
}
