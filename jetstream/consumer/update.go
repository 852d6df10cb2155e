package consumer

import (
	"errors"
	"reflect"
	"slices"

	"peregrine/jetstream/store"
)

// Update applies a new configuration. The caller has checked that the change is allowed. Positions and deadlines stay, unless
// they depend on a setting that changes.
func (c *Consumer) Update(cfg *Config, start Start, now int64) {
	c.raiseFloor()
	old := c.cfg
	refiltered := !reflect.DeepEqual(old.Filter, cfg.Filter)
	if refiltered {
		c.leaveFilter(cfg)
	}
	rekeyed := !reflect.DeepEqual(old.Keys, cfg.Keys) || (c.keys != nil && refiltered) // a deferred message may get another key
	if rekeyed {
		c.replaceBacklog(c.collectBacklog())
		clearKeyNames(c.state)
	}
	rescheduled := old.AckWait != cfg.AckWait || !slices.Equal(old.Backoff, cfg.Backoff)
	if rescheduled {
		c.pending.keepDelays(cfg, now)
	}
	c.cfg = cfg
	c.start = start
	c.uncount()
	if refiltered {
		c.refilter()
	}
	// The position stays, even after a restart. Messages below it are not delivered, even if they match only the new filter.
	c.start.Next = max(c.start.Next, c.next)
	c.clients.openModeState()
	c.clients.updatePush(old, now)
	if old.AccountHash != cfg.AccountHash {
		c.buffer = nil // it has the beginning of the reply subjects
	}
	if rescheduled {
		c.pending.rebuildDue()
	}
	if old.DeliverSubject != cfg.DeliverSubject {
		c.repeatAll(now)
	}
	if cfg.Priority != old.Priority && c.clients.pin.id != "" {
		c.clients.pin = pinState{}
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
		c.clients.used = now
	}
}

// leaveFilter sets the position at which the filter of cfg takes over. It depends only on stored state.
func (c *Consumer) leaveFilter(cfg *Config) {
	delivered, floor := c.state.Delivered(), c.state.AckFloor()
	plain := c.keys == nil && c.skip.len() == 0
	if plain && cfg.WorkQueue { // the passed messages are jobs that nobody has done
		c.next = max(c.start.Next, delivered.Stream+1)
	}
	if cfg.WorkQueue {
		return
	}
	c.next = c.handOverPoint(c.next)
	if plain && c.hasBegun() && c.next-1 > delivered.Stream { // an archive does not have Start
		delivered.Stream = c.next - 1
		c.setPositions(delivered, floor)
	}
}

// handOverPoint returns the first sequence that a new filter examines: the next match of the present filter, once the consumer has begun.
func (e *environment) handOverPoint(from store.Seq) store.Seq {
	if !e.hasBegun() {
		return from
	}
	next, err := e.msgs.Next(e.cfg.Filter, from)
	if errors.Is(err, store.ErrNotFound) {
		next = e.lastStored() + 1
	}
	return max(from, next)
}

// hasBegun reports whether the consumer has delivered a message, or a client has waited in vain while the stream had other messages.
// In the second case, begin has moved the delivered position one message past the ack floor. Info does not show that step.
func (e *environment) hasBegun() bool { return e.state.Delivered().Delivery > 0 || e.onlyPassed() }

func (e *environment) onlyPassed() bool {
	delivered := e.state.Delivered()
	return delivered.Delivery == 0 && delivered.Stream > e.state.AckFloor().Stream
}

// begin notes that no message up to last is left to deliver.
func (c *Consumer) begin(last store.Seq) {
	delivered := c.state.Delivered()
	if delivered.Delivery == 0 && last > delivered.Stream && !c.cfg.WorkQueue && !c.cfg.Filter.All() && !c.reorders() && !c.onlyPassed() {
		delivered.Stream++
		c.next = max(c.next, delivered.Stream+1)
		c.state.Stand(delivered, c.state.AckFloor())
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
func (ps *pendingSet) keepDelays(cfg *Config, now int64) {
	for _, p := range ps.state.AllPending(nil) {
		ps.msgs.Spend(1)
		if p.Time != spentTime && waitsForDelay(&p, now) {
			p.Time = nakTime(min(ps.deadline(&p), spentTime-1) - cfg.wait(p.Deliveries))
			ps.state.Put(p)
		}
	}
}

// waitsForDelay reports whether the deadline of a pending message comes from a NAK. A time in the future is evidence too, because the
// state may come from nats-server.
func waitsForDelay(p *store.PendingMessage, now int64) bool { return wasNaked(p) || p.Time > now }

// repeatAll queues the pending messages for another delivery, except for those that wait for the delay of a NAK.
func (c *Consumer) repeatAll(now int64) {
	for _, p := range c.state.AllPending(nil) {
		if p.Time != spentTime && !c.hasFailed(p.Stream) && !waitsForDelay(&p, now) {
			c.pending.repeat(p.Stream)
		}
	}
}
