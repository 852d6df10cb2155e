package consumer

import (
	"slices"

	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
)

// AckKind is the kind of an acknowledgement.
type AckKind uint8

const (
	Acked AckKind = iota
	Naked         // a NAK: deliver the message again after Delay
	Working
	Termed
	AckedNext   // acknowledged, and a request for more
	Unclear     // an unknown ack: only a confirmation is sent
	Undelivered // the reader's server has found no subscriber
	Denied      // the permissions of the reader have withheld the message on its server
)

// An Ack is a client's acknowledgement of a delivery, positive or negative.
type Ack struct {
	Kind       AckKind
	Seq        store.Seq
	Delivery   store.DeliverySeq
	Deliveries uint32
	Time       int64  // at which the message was stored, in Unix nanoseconds; 0: unknown
	Delay      int64  // nanoseconds, of Naked
	Reason     string // for Termed
	To         string // subject for a confirmation, or for more messages; "": none
	Tag        int    // a value of the caller, returned with everything that is sent to To
	Next       *Request
}

// Ack handles an acknowledgement. An ack for another consumer of the same name has no effect, and gets no confirmation.
func (c *Consumer) Ack(a *Ack, now int64) {
	if !a.isFor(c) {
		return
	}
	c.clients.used = now
	counts := true
	if c.deadLetters != nil {
		own := *a
		own.Seq, counts = c.deadLetters.resolve(a)
		a = &own
	}
	switch {
	case counts && (a.Kind == Undelivered || (a.Kind == Denied && c.transit.losesSkipped())):
		c.undelivered(a, now)
	case a.Kind == Denied:
	case !counts || (c.reorders() && c.ackLate(a, now)):
	case (a.Seq > c.state.Delivered().Stream && (!c.isReturned(a.Seq) || c.deadLetters == nil)) || a.Seq == 0:
		// No message with this sequence was delivered, at least since the last reset. The ack has no effect, so the
		// client is not told that a message is settled when it may still be delivered.
		if ((a.Kind == Acked || a.Kind == Termed) && a.Seq >= max(c.next, c.drained+1)) || (a.Seq == 0 && a.Kind != AckedNext) {
			return
		}
	case a.Kind == Acked || a.Kind == AckedNext:
		c.acked(a, now)
	case a.Kind == Naked:
		c.naked(a, now)
	case a.Kind == Working:
		c.pending.working(a, now)
	case a.Kind == Termed:
		c.termed(a, now)
	}
	if a.Kind == AckedNext {
		if a.Next != nil && a.To != "" {
			next := *a.Next
			next.To = a.To
			next.Tag = a.Tag
			c.Pull(&next, now)
		}
		return
	}
	if a.To != "" {
		c.port.Confirm(a.To, a.Tag)
	}
}

func (c *Consumer) acked(a *Ack, now int64) {
	switch c.cfg.Ack {
	case AckExplicit:
		c.lastAck = now
		p, ok := c.state.Pending(a.Seq)
		if !ok {
			return
		}
		if p.Time != spentTime {
			c.sample(a, p.Time, now)
		}
		c.settle(p)
	case AckAll:
		if a.Seq > c.state.AckFloor().Stream {
			c.lastAck = now
		}
		if p, ok := c.state.Pending(a.Seq); ok {
			c.sample(a, p.Time, now)
		}
		c.settleTo(a.Seq)
	}
}

// settleTo settles all messages up to seq, except for earlier ones that have reached no subscriber.
func (c *Consumer) settleTo(seq store.Seq) {
	floor := c.state.AckFloor()
	if seq <= floor.Stream {
		return
	}
	if c.transit.needsReports() {
		c.collectArrived()
	}
	delivery := floor.Delivery
	var unseen []store.Seq
	for c.pending.order.len() > 0 && c.pending.order.peek() <= seq {
		switch p, ok := c.state.Pending(c.pending.order.pop()); {
		case !ok || p.Time == spentTime:
		case p.Deliveries == 0 || (p.Stream < seq && c.pending.unseen(c.transit, &p)):
			unseen = append(unseen, p.Stream)
			if d := c.transit.remote(p.Stream); d != nil {
				d.covered = true
			}
		default:
			delivery = max(delivery, p.Delivery)
			c.forget(p)
			c.port.Settled(p.Stream)
		}
		if c.cfg.Ack == AckAll { // never a work queue's consumer; see store.Queries.Unpaused
			c.msgs.Spend(4)
		}
	}
	if len(unseen) > 0 {
		c.pending.order.pushFront(unseen)
		c.pending.skippedAck = max(c.pending.skippedAck, seq)
		return
	}
	if c.pending.skippedAck > seq { // an earlier acknowledgement has settled later messages
		c.standBelowPending()
		return
	}
	if c.pending.count == 0 && c.state.Delivered().Stream <= seq {
		c.setPositions(c.state.Delivered(), c.state.Delivered())
		return
	}
	c.setPositions(c.state.Delivered(), store.Position{Delivery: delivery, Stream: seq})
}

// settle settles one message and moves the ack floor if possible.
func (c *Consumer) settle(p store.PendingMessage) {
	returned := c.isReturned(p.Stream)
	c.forget(p)
	if !returned {
		c.port.Settled(p.Stream)
	}
	if p.Time != spentTime {
		c.moveFloor(p)
	}
}

// forget removes a message from all structures for pending messages.
func (c *Consumer) forget(p store.PendingMessage) {
	c.pending.remove(p)
	if p.Time == spentTime {
		return
	}
	if c.keys != nil {
		c.keys.free(p.Stream)
		c.keys.forgetNote(p.Stream)
	}
	if c.deadLetters != nil {
		c.deadLetters.forget(p.Stream)
	}
}

// Compact is the part of Cool for a consumer that is still in use.
func (c *Consumer) Compact() { c.pending.compact(4 << 10) }

// moveFloor moves the ack floor after p was settled.
func (c *Consumer) moveFloor(p store.PendingMessage) {
	if c.reorders() {
		c.floorBehind = true
		return
	}
	delivered, floor := c.state.Delivered(), c.state.AckFloor()
	low, ok := c.pending.lowest()
	switch {
	case !ok:
		floor = delivered
	case p.Delivery == floor.Delivery+1:
		if low.Delivery > 0 && low.Delivery-1 >= floor.Delivery && low.Stream-1 >= floor.Stream {
			floor = store.Position{Delivery: low.Delivery - 1, Stream: low.Stream - 1}
		}
	default:
		return
	}
	c.setPositions(delivered, floor)
}

func (c *Consumer) naked(a *Ack, now int64) {
	p, ok := c.state.Pending(a.Seq)
	if !ok || p.Time == spentTime || a.Delivery <= c.state.AckFloor().Delivery {
		return
	}
	c.port.Advise(&Advisory{Event: Refused, Stream: c.shown(a.Seq), Delivery: a.Delivery, Deliveries: a.Deliveries})
	if c.reorders() && c.exhausted(p, now) { // the key and the dead letter need not wait for a request or a delay
		return
	}
	delay := c.cfg.nakDelay(a.Delay, p.Deliveries)
	p.Time = nakTime(min(nanos.Add(now, max(delay, 0)), spentTime-1) - c.cfg.wait(p.Deliveries))
	c.state.Put(p)
	if delay <= 0 {
		c.pending.repeat(a.Seq)
		return
	}
	c.pending.again.remove(a.Seq)
	c.pending.await(&p)
}

func (ps *pendingSet) working(a *Ack, now int64) {
	p, ok := ps.state.Pending(a.Seq)
	if !ok || p.Time == spentTime {
		return
	}
	p.Time = deliveryTime(now)
	ps.state.Put(p)
	// The old heap entry still refers to the message, and the message's new deadline applies when that entry fires.
}

// termed ends the deliveries of a message. If acknowledgements are cumulative, it also settles all earlier messages.
func (c *Consumer) termed(a *Ack, now int64) {
	c.lastAck = now
	shown := c.shown(a.Seq)
	switch p, ok := c.state.Pending(a.Seq); {
	case c.cfg.Ack == AckAll:
		c.settleTo(a.Seq)
	case ok:
		c.terminate(p, a.Reason, now)
	}
	c.port.Advise(&Advisory{Event: Terminated, Stream: shown, Delivery: a.Delivery, Deliveries: a.Deliveries, Reason: a.Reason})
}

// sample publishes the latency of an acknowledgement, if it belongs to the
// sample.
func (c *Consumer) sample(a *Ack, delivered, now int64) {
	n := c.cfg.SamplePercent
	if n <= 0 || (n < 100 && int(a.Delivery*61%100) >= n) {
		return
	}
	c.port.Advise(&Advisory{Event: Sampled, Stream: c.shown(a.Seq), Delivery: a.Delivery, Deliveries: a.Deliveries, AckTime: now - delivered})
}

// expire queues the pending messages whose deadline has passed, ordered by
// sequence.
func (c *Consumer) expire(now int64) {
	if !c.cfg.repeats() {
		return
	}
	var over []store.Seq
	for len(c.pending.due) > 0 && c.pending.due[0].at <= now {
		c.msgs.Spend(2)
		d := c.pending.due.pop()
		p, ok := c.state.Pending(d.seq)
		if !ok || c.pending.again.has(d.seq) || p.Time == spentTime || c.hasFailed(d.seq) {
			continue
		}
		switch at := c.pending.deadline(&p); {
		case at > now:
			c.pending.due.push(due{at, d.seq})
		case c.transit.mayCarry(&p): // nobody could have acknowledged it
			c.pending.postponed = now + transitPause
			c.pending.due.push(due{c.pending.postponed, d.seq})
		case c.exhausted(p, now):
		default:
			over = append(over, d.seq)
		}
	}
	slices.Sort(over)
	for _, seq := range slices.Compact(over) {
		c.msgs.Spend(1)
		c.pending.repeat(seq)
	}
}

// exhausted ends the wait for a message that has reached MaxDeliver, or that was only held.
func (c *Consumer) exhausted(p store.PendingMessage, now int64) bool {
	if c.reorders() && c.endHold(p, now) {
		return true
	}
	if c.cfg.MaxDeliver <= 0 || int(p.Deliveries) < c.cfg.MaxDeliver {
		return false
	}
	c.givenUp = max(c.givenUp, uint64(c.pending.spent)) + 1
	c.gaveUpAt = now
	c.port.Advise(&Advisory{Event: MaxDeliveries, Stream: c.shown(p.Stream), Delivery: p.Delivery, Deliveries: p.Deliveries})
	if c.makesDeadLetter(p.Stream) {
		c.deadLetters.fail(p.Stream, false, "", now)
	} else if c.isReturned(p.Stream) {
		c.lose(p)
	} else {
		c.spend(p)
	}
	return true
}

// spend gives up a pending message. It keeps the interest in the message if the stream would remove it otherwise.
func (c *Consumer) spend(p store.PendingMessage) {
	returned := c.isReturned(p.Stream)
	c.forget(p)
	if c.cfg.HoldsSpent && !returned {
		kept := p
		kept.Time = spentTime
		c.state.Put(kept)
		c.pending.spent++
	}
	c.moveFloor(p)
}
