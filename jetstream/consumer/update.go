package consumer

import (
	"reflect"
	"slices"
	"time"

	"peregrine/jetstream/store"
)

// Update applies a new configuration. The caller has checked that the change is allowed. Positions and deadlines stay, unless
// they depend on a setting that changes.
func (c *Consumer) Update(cfg *Config, start Start, now int64) {
	c.raiseFloor()
	old := c.cfg
	refiltered := !reflect.DeepEqual(old.Filter, cfg.Filter)
	if refiltered && !cfg.WorkQueue { // there, the passed messages are jobs that nobody has done
		c.next = max(c.next, c.drained+1, c.refused+1)
	}
	rekeyed := c.changesKeys(cfg)
	if rekeyed {
		c.replaceBacklog(c.collectBacklog())
		clearKeyNames(c.state)
	}
	rescheduled := old.AckWait != cfg.AckWait || !slices.Equal(old.Backoff, cfg.Backoff)
	if rescheduled {
		c.keepDelays(cfg, now)
	}
	c.cfg = cfg
	c.start = start
	c.uncount()
	if refiltered {
		c.refilter()
	}
	// The position stays, even after a restart. Messages below it are not delivered, even if they match only the new filter.
	c.start.Next = max(c.start.Next, c.next)
	c.openModeState()
	c.push.update(c, old, now)
	if old.AccountHash != cfg.AccountHash {
		c.buffer = nil // it has the beginning of the reply subjects
	}
	if rescheduled {
		c.pending.rebuildDue()
	}
	if old.DeliverSubject != cfg.DeliverSubject {
		c.repeatAll(now)
	}
	if cfg.Priority != old.Priority && c.pin.id != "" {
		c.pin = pinState{}
	}
	if rekeyed || c.reorders() || cfg.DeadLetters {
		c.arrange(now)
	}
	if c.pending.unsent > 0 { // the new filter may exclude some
		c.pending.again.unsorted = true
	}
	if c.passed != (Skipped{}) && c.count() > 0 { // the new filter may match skipped messages
		c.passed = Skipped{}
	}
	if (rescheduled && c.pending.count > 0) || old.Inactive != cfg.Inactive { // a shorter time must not end the consumer at once
		c.used = now
	}
}

// refilter applies a new filter to the messages with which the consumer begins.
func (c *Consumer) refilter() {
	switch {
	case c.halfResumed:
	case c.skip.len() > 0:
		c.findSkipped(c.state.Delivered().Stream)
	default:
		c.start.Bound = 0 // otherwise a restart would deliver the newest messages of the added subjects
	}
	c.skipEarly()
}

// keepDelays prepares the stored times for the waits of cfg, so that the delay of each NAK keeps its end.
func (c *Consumer) keepDelays(cfg *Config, now int64) {
	for _, p := range c.state.AllPending(nil) {
		c.msgs.Spend(1)
		if p.Time != spentTime && c.waitsForDelay(&p, now) {
			p.Time = min(c.pending.deadline(&p), spentTime-1) - cfg.wait(p.Deliveries)
			c.state.Put(p)
			c.pending.noteDelay(p.Stream)
		}
	}
}

// clockSlack is the time by which the clock of a message's timestamp may be ahead of the clock of its delivery.
const clockSlack = time.Second

// waitsForDelay reports whether the deadline of a pending message comes from the delay of a NAK. After a restart, the
// only evidence is a stored time at which no delivery can have happened.
func (c *Consumer) waitsForDelay(p *store.PendingMessage, now int64) bool {
	if c.pending.delayed[p.Stream] || p.Time > now {
		return true
	}
	if p.Time >= c.resumed || c.isReturned(p.Stream) {
		return false
	}
	younger, err := c.msgs.SequenceFromTime(p.Time + int64(clockSlack))
	return err == nil && younger <= p.Stream
}

// repeatAll queues the pending messages for another delivery, except for those that wait for the delay of a NAK.
func (c *Consumer) repeatAll(now int64) {
	for _, p := range c.state.AllPending(nil) {
		if p.Time != spentTime && !c.hasFailed(p.Stream) && !c.waitsForDelay(&p, now) {
			c.pending.repeat(p.Stream)
		}
	}
}
