package leader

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
		c.set.ready = append(c.set.ready, c) // c.ready is still set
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
