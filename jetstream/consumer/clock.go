package consumer

import (
	"peregrine/jetstream/internal/base/clock"
	"peregrine/jetstream/internal/base/nanos"
)

// Shift reports that the clock has jumped by the given number of nanoseconds. All timeouts keep their durations, and a
// pause keeps its end. Call Commit afterwards.
func (c *Consumer) Shift(by int64) {
	nanos.Shift(by, &c.lastActive, &c.lastAck, &c.resumed, &c.gaveUpAt)
	c.clients.shift(by)
	open := c.transit.open()
	for i := range open {
		nanos.Shift(by, &open[i].time)
	}
	if c.pending.count == 0 {
		return
	}
	for _, p := range c.state.AllPending(nil) {
		c.msgs.Spend(2)
		if p.Time != spentTime {
			moveTime(&p, min(nanos.Add(p.Time, by), spentTime-2))
			c.state.Put(p)
		}
	}
	c.pending.rebuildDue()
}

// leaveFuture corrects the stored times if a clock that was ahead has written them. The time of a pending message proves nothing, because a
// NAK delay moves it to the future, too. The times of the last delivery and of the last message are reliable evidence.
func (c *Consumer) leaveFuture(now int64) {
	ahead := max(c.lastActive, c.lastAck, c.msgs.LastTime()) - now
	if ahead <= clock.Future {
		return
	}
	c.lastActive, c.lastAck = min(c.lastActive, now), min(c.lastAck, now)
	for _, p := range c.state.AllPending(nil) {
		if p.Time > now && p.Time != spentTime {
			moveTime(&p, max(p.Time-ahead, now))
			c.state.Put(p)
		}
	}
}
