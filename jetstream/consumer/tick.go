package consumer

import (
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
)

// Tick does everything that is due at now: it repeats messages without an
// acknowledgement, ends requests, sends heartbeats, and ends a pause or the consumer
// itself. Call Run afterwards.
func (c *Consumer) Tick(now int64) {
	if c.closed {
		return
	}
	c.assertParts()
	c.retrying = false // Run sets it again
	if c.paused != 0 && c.paused <= now {
		c.paused = 0
		c.port.Advise(&Advisory{Event: Resumed})
	}
	c.clients.endPauses(now)
	c.expireReports(now)
	c.expire(now)
	c.clients.tick(c.pending.count, c.hasWork, now)
	if at := c.endsAt(now); at != 0 && at <= now {
		c.port.Advise(&Advisory{Event: Ended})
		c.clients.used = now // in case the port does not delete the consumer
	}
}

// NextTick returns the time of the next call of Tick, or 0 for never. It may be
// earlier than necessary.
func (c *Consumer) NextTick(now int64) int64 {
	if c.closed {
		return 0
	}
	next := int64(0)
	sooner := func(at int64) {
		if at != 0 && at != nanos.Never && (next == 0 || at < next) {
			next = at
		}
	}
	push := &c.clients.push
	sooner(c.paused)
	if c.retrying {
		sooner(now + retryPause)
	}
	sooner(c.clients.requests.soonest)
	sooner(push.beat)
	sooner(push.pace.resume)
	sooner(push.retry)
	sooner(c.clients.burstEnd(c.pending.count))
	sooner(c.clients.pin.until)
	if d := c.transit.firstRemote(); d != nil {
		sooner(d.expires)
	}
	sooner(c.clients.replay.wake)
	sooner(c.endsAt(now))
	if len(c.pending.due) > 0 && c.cfg.repeats() {
		sooner(max(c.pending.due[0].at, 1))
	}
	if c.cfg.Push() && c.cfg.RateBits > 0 && push.active && (!c.counted || c.numPending > 0 || c.reorders() || c.pending.again.len() > 0) {
		if at := push.free - push.burst(c.cfg); at > now {
			sooner(at)
		}
	}
	return next
}

// endsAt returns the time at which the consumer ends if it stays unused, or 0
// for never.
func (c *Consumer) endsAt(now int64) int64 {
	if c.cfg.Inactive == 0 || (c.deadLetters != nil && c.deadLetters.failed > 0) {
		return 0
	}
	if c.cfg.Push() {
		if c.clients.push.active {
			return 0
		}
		return nanos.Add(max(c.clients.push.since, c.clients.used), c.cfg.Inactive)
	}
	at := nanos.Add(c.clients.used, c.cfg.Inactive)
	if c.clients.requests.len > 0 {
		// Waiting requests keep the consumer alive. Whether their clients still
		// listen is checked only when this time has come.
		if at <= now {
			c.clients.expireRequests(now)
			if c.clients.requests.len > 0 {
				c.clients.used = now
			}
			at = nanos.Add(c.clients.used, c.cfg.Inactive)
		}
		if c.clients.requests.len > 0 {
			return at
		}
	}
	if c.pending.count > c.pending.unsent {
		longest := int64(c.cfg.AckWait)
		for _, wait := range c.cfg.Backoff {
			longest = max(longest, int64(wait))
		}
		at = max(at, nanos.Add(nanos.Add(c.lastActive, longest), c.cfg.Inactive))
		if at <= now {
			at = max(at, nanos.Add(c.pending.lastDeadline(c.clients.used), c.cfg.Inactive))
		}
	}
	return at
}

// Info is the state of a consumer for clients.
type Info struct {
	Delivered, AckFloor store.Position
	Skipped             Skipped
	LastDelivery        int64 // Unix nanoseconds; 0: never
	LastAck             int64
	AckPending          int
	Redelivered         int
	Waiting             int
	NumPending          uint64 // matching messages that are not delivered yet
	Deferred            uint64 // those among them that wait for their key
	Stuck               StuckKey
	Bound               bool  // there is a subscriber to the deliver subject
	PausedUntil         int64 // 0: not paused
	Group, Pin          string
	PinnedAt            int64
}

// Skipped has the stream sequences of both positions, moved past the messages that a search has skipped because they do not match.
// A replicated consumer of nats-server reports these. They are only in memory, and decide nothing.
type Skipped struct{ Delivered, AckFloor store.Seq }

// passTo notes that a client waits, and that nothing up to last is left to deliver. As in nats-server, a single skipped
// message does not count, and the floor follows only with an acknowledgement.
func (c *Consumer) passTo(last store.Seq) {
	c.begin(last)
	if last <= max(c.passed.Delivered, c.shownDelivered().Stream)+1 {
		return
	}
	c.passed.Delivered = last
	if c.pending.count > 0 || c.cfg.Ack == AckNone {
		c.passed.AckFloor = last
	}
}

// shownDelivered returns the delivered position without the step of begin.
func (e *environment) shownDelivered() store.Position {
	if floor := e.state.AckFloor(); e.onlyPassed() && e.state.Delivered().Stream == floor.Stream+1 {
		return floor
	}
	return e.state.Delivered()
}

// Info returns the state at the time now. It drops requests whose clients have left.
func (c *Consumer) Info(now int64) Info {
	c.clients.requests.dropUninterested(c.port)
	c.keys.numDeferred() // counting may end a key
	c.raiseFloor()
	i := Info{Delivered: c.shownDelivered(), AckFloor: c.state.AckFloor(), LastDelivery: c.lastActive, LastAck: c.lastAck,
		AckPending: c.pending.count, Waiting: c.clients.requests.len, NumPending: c.count(), Deferred: c.keys.numDeferred(),
		Bound: c.cfg.Push() && c.clients.push.active}
	if c.cfg.Ack == AckNone && c.pending.count > 0 { // a tool that continues from this position must not skip unsent messages
		i.Delivered = i.AckFloor
		c.passed = Skipped{}
		i.AckPending = 0
		i.NumPending += uint64(c.pending.unsent)
	}
	i.Skipped = Skipped{max(c.passed.Delivered, i.Delivered.Stream), i.AckFloor.Stream}
	if c.pending.count == 0 {
		i.Skipped.AckFloor = max(c.passed.AckFloor, i.AckFloor.Stream)
	}
	if c.cfg.MaxDeliver != 1 {
		i.Redelivered = c.pending.repeated
	}
	if c.paused > now {
		i.PausedUntil = c.paused
	}
	i.Stuck = c.keys.stuck(c)
	i.Group, i.Pin, i.PinnedAt = c.clients.shownPin()
	return i
}
