package consumer

import (
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// outcome is the result of a search for the next message.
type outcome uint8

const (
	found     outcome = iota
	nothing           // there are no messages left
	gated             // MaxAckPending is reached, or the consumer is throttled
	reading           // the message is being read from disk, or is unavailable
	searching         // many messages were deferred, and the search has to continue
)

// candidate describes the message in c.buffer.message, which could be delivered now.
type candidate struct {
	seq     store.Seq
	pending store.PendingMessage // set if it was delivered before
	source  source
	subject string // for fromUpcoming, and for fromReturned with keys
	key     *key   // at which it has waited; may be nil
}

// unsent reports whether the only delivery of the message was taken back.
func (n *candidate) unsent() bool { return n.source == fromAgain && n.pending.Deliveries == 0 }

// source is the place in which a candidate was found.
type source uint8

const (
	fromStream   source = iota // it follows the last delivery
	fromAgain                  // it is pending
	fromSkip                   // it is c.skip.first()
	fromUpcoming               // it is at the frontier of a consumer with keys
	fromKey                    // it was deferred
	fromReturned
)

// runBytes is the size of the messages after which Run returns.
const runBytes = 1 << 20

// keptBytes is the size of a message up to which a consumer may still refer to it after its delivery.
const keptBytes = 8 << 10

// Run delivers messages as far as that is possible, but at most budget, and not much more
// than runBytes. more means that it could deliver more at once.
func (c *Consumer) Run(now int64, budget int) (more bool) {
	if c.suspended {
		c.count()
	}
	if c.closed || c.halted(now) {
		c.clients.endNoWait(c.hasWork, now)
		return false
	}
	if !c.completeResume(now) || c.transit.awaitsDepartedReader() || c.clients.pausesPush(c.transit, c.hasWork, now) ||
		c.transit.awaitsReports() {
		return false
	}
	result := nothing
	bytes := runBytes
	for ; budget > 0; budget-- {
		if bytes <= 0 {
			return true
		}
		if !c.clients.ready(now) {
			return c.keys.examineAhead(now)
		}
		if c.buffer == nil {
			c.buffer = &deliveryBuffer{prefix: api.AppendAckPrefix(nil, c.cfg.Domain, c.cfg.AccountHash, c.cfg.Stream, c.name)}
		}
		if n := c.deliverBulk(now, budget, &bytes); n > 0 {
			budget -= n - 1
			continue
		}
		if n := c.deliverSeries(now, budget, &bytes); n > 0 {
			budget -= n - 1
			continue
		}
		var next candidate
		if next, result = c.find(now); result != found {
			break
		}
		if !c.clients.isDue(&c.buffer.message, now) {
			return false
		}
		c.appendAck(&next)
		to := c.cfg.DeliverSubject
		var r *request
		if !c.cfg.Push() {
			if r = c.clients.pick(c.transit, c.overflows, c.buffer.size(), now); r == nil {
				c.clients.endNoWait(c.hasWork, now)
				return false
			}
			to = r.To
		}
		bytes -= c.buffer.size()
		c.deliver(&next, to, r, now)
	}
	if result == nothing && budget > 0 && !c.retrying {
		c.clients.endNoWait(c.hasWork, now)
	}
	return budget == 0 || result == searching
}

// Throttle turns throttling on or off. A throttled consumer delivers a new message only while none is pending. Redeliveries continue.
func (c *Consumer) Throttle(on bool) { c.throttled = on }

// halted reports whether the consumer is paused.
func (c *Consumer) halted(now int64) bool { return c.paused > now }

// size returns the size of the message for limits in bytes.
func (b *deliveryBuffer) size() int {
	m := &b.message
	return len(m.Subject) + len(b.ack) + len(m.Header) + len(m.Payload)
}

// find finds the next message: first messages to repeat, then returned ones, then skipped ones (the
// newest of their subjects) or deferred ones, and then those after the last delivery.
func (c *Consumer) find(now int64) (candidate, outcome) {
	if c.pending.again.unsorted {
		c.sortAgain()
	}
	for c.pending.again.hasEntries() {
		seq, current := c.pending.again.first()
		p, ok := c.state.Pending(seq)
		if !ok || !current || p.Time == spentTime {
			c.pending.again.dropFirst()
			continue
		}
		if c.exhausted(p, now) {
			c.pending.again.dropFirst()
			continue
		}
		switch c.load(seq, c.listAgain) {
		case found:
			return candidate{seq: seq, pending: p, source: fromAgain}, found
		case reading:
			return candidate{}, reading
		}
		c.pending.again.dropFirst()
		c.lose(p)
	}
	full := c.cfg.MaxAckPending > 0 && c.cfg.Ack != AckNone && c.pending.count >= c.cfg.MaxAckPending
	if full || (c.throttled && c.pending.count+c.pending.spent > 0) || (c.keys != nil && len(c.keys.unknown) > 0) {
		if c.keys.examineAhead(now) {
			return candidate{}, searching
		}
		return candidate{}, gated
	}
	if c.deadLetters != nil {
		if next, ok := c.deadLetters.nextReturned(); ok {
			return next, found
		}
	}
	if c.keys != nil {
		return c.nextByKey(now)
	}
	if next, result := c.newest(); result != nothing {
		return next, result
	}
	seq, result := c.prefetch.following(&c.progress, &c.buffer.message, &c.clients)
	if result == nothing {
		c.passTo(seq)
	}
	return candidate{seq: seq}, result
}

// appendAck builds the reply subject for acknowledgements of the delivery.
func (c *Consumer) appendAck(next *candidate) {
	delivery := c.state.Delivered().Delivery + 1
	if next.unsent() {
		delivery = next.pending.Delivery
	}
	numPending := c.count() + uint64(c.pending.unsent)
	if next.pending.Deliveries == 0 && numPending > 0 {
		numPending--
	}
	c.buffer.ack = c.buffer.acks.Append(c.buffer.ack[:0], c.buffer.prefix, &api.Ack{
		Deliveries: uint64(next.pending.Deliveries) + 1, StreamSeq: uint64(c.shown(next.seq)), ConsumerSeq: uint64(delivery),
		Time: c.buffer.message.Time, Pending: numPending,
	})
}

// deliver sends c.buffer.message and records the delivery.
func (c *Consumer) deliver(next *candidate, to string, r *request, now int64) {
	d := &c.buffer.delivery
	*d = Delivery{To: to, Message: &c.buffer.message, Ack: c.buffer.ack, Count: next.pending.Deliveries + 1, HeadersOnly: c.cfg.HeadersOnly}
	if r != nil {
		d.Tag = r.Tag
		c.clients.markPin(d, r, now)
	} else {
		d.Tag = c.clients.push.tag
	}
	size := c.buffer.size()
	reader := c.openTransit().readerFor(to, d.Tag, r)
	d.Tracker = reader.tracker()
	at := c.state.Delivered()
	before := at.Stream
	delivery := next.pending.Delivery
	if next.unsent() {
		c.pending.resend(next.seq, reader)
	} else {
		at.Delivery++
		delivery = at.Delivery
	}
	if !c.isReturned(next.seq) {
		at.Stream = max(at.Stream, next.seq)
	}
	c.prefetch.listed.delivered(next.seq)
	switch next.source {
	case fromAgain:
		c.pending.redelivered(next.pending, now)
	case fromUpcoming:
		c.keys.passUpcoming()
	case fromKey:
		c.keys.advance(next.key, now)
	case fromReturned:
		c.deadLetters.takeReturned(next.key)
	case fromSkip:
		c.skip.dropFirst()
		c.prefetch.ahead.done(next.seq)
	default:
		c.progress.pass(next.seq)
		c.prefetch.ahead = c.prefetch.ahead.done(next.seq)
	}
	if next.source != fromAgain && c.cfg.Ack != AckNone {
		p := store.PendingMessage{Stream: next.seq, Delivery: at.Delivery, Time: now, Deliveries: 1}
		c.pending.add(p)
		if next.key != nil {
			c.keys.hold(next.seq, next.key)
		} else if c.keys != nil {
			c.keys.hold(next.seq, c.keys.makeKey(next.subject))
		}
		if c.cfg.Ack != AckFlow {
			c.pending.await(&p)
		}
	}
	if c.cfg.repeats() {
		c.pending.hashes.add(delivery, c.shown(next.seq), c.buffer.message.Time, c.pending.count)
	}
	c.moveTo(at)
	c.clients.used = now
	c.lastActive = now
	c.port.Deliver(d)
	if size > keptBytes { // the next read may have to wait for memory
		*d.Message = store.Message{}
	}
	if next.source == fromAgain {
		delivery = 0
	}
	if c.transit.track(reader, next.seq, before, delivery, now) {
		c.arrived(next.seq)
	}
	if r != nil {
		c.clients.served(r, size, now)
	} else {
		c.clients.pushed(size, c.pending.count, now)
	}
}

// moveTo stores the position of the last delivery. Without acknowledgements, the ack floor follows.
func (c *Consumer) moveTo(at store.Position) {
	floor := c.state.AckFloor()
	if c.cfg.Ack == AckNone && c.pending.count == 0 {
		floor = at
	}
	c.setPositions(at, floor)
}
