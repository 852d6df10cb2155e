package consumer

import (
	"peregrine/jetstream/api"
)

// deliverBulk delivers the messages that are in memory, at most budget of them, for a push consumer without acknowledgements. It returns
// their number, and subtracts their size from bytes. Run does the same for any consumer and any message, but costs more per message.
func (c *Consumer) deliverBulk(now int64, budget int, bytes *int) (n int) {
	l := c.prefetch.ahead
	if l == nil || !c.cfg.Push() || c.cfg.Ack != AckNone || c.cfg.Original {
		return 0
	}
	if c.skip.len() > 0 || l.newest || c.pending.again.hasEntries() { // other messages go first
		return 0
	}
	numPending := c.count()
	last := c.state.Delivered()
	from := l.head
	k := c.buffer
	d := &k.delivery
	reader := c.openTransit().readerFor(c.cfg.DeliverSubject, c.clients.push.tag, nil)
	*d = Delivery{To: c.cfg.DeliverSubject, Tag: c.clients.push.tag, Count: 1, HeadersOnly: c.cfg.HeadersOnly, Tracker: reader.tracker()}
	for ; n < budget && *bytes > 0 && l.head < len(l.entries) && c.clients.push.ready(c.cfg, now); n++ {
		e := &l.entries[l.head]
		if e.state != present || e.seq == 0 || l.behind() {
			break
		}
		l.head++
		numPending -= min(numPending, 1)
		last.Delivery++
		if c.transit.track(reader, e.seq, last.Stream, last.Delivery, now) {
			c.arrived(e.seq)
		}
		last.Stream = max(last.Stream, e.seq)
		m := &e.msg
		k.ack = k.acks.Append(k.ack[:0], k.prefix, &api.Ack{
			Deliveries: 1, StreamSeq: uint64(e.seq), ConsumerSeq: uint64(last.Delivery), Time: m.Time, Pending: numPending,
		})
		d.Message = m
		d.Ack = k.ack
		c.port.Deliver(d)
		size := len(m.Subject) + len(k.ack) + len(m.Header) + len(m.Payload)
		*bytes -= size
		c.clients.pushed(size, c.pending.count, now)
	}
	if n > 0 {
		c.next = l.entries[l.head-1].seq + 1
		if c.counted {
			c.numPending = numPending
		}
		c.moveTo(last)
		c.clients.used = now
		c.lastActive = now
		clear(l.entries[from:l.head])
	}
	return n
}
