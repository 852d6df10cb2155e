package consumer

import (
	"time"

	"peregrine/jetstream/internal/nanos"
	"peregrine/jetstream/store"
)

// A server that fails takes the messages with it that were on their way: deliveries to clients, and their acknowledgements.
// This file lets the consumer go on at another server without waiting for AckWait.

const (
	// firstBeat is the time after TakeOver at which an idle push consumer sends a heartbeat. The heartbeat shows
	// its client that the last deliveries are missing.
	firstBeat = 20 * time.Millisecond
	// briskTime is the longest time between the last acknowledgement, the last delivery and a failure for Unblock.
	briskTime = int64(250 * time.Millisecond)
)

// Waiting calls visit for each waiting request. expires is 0 for a request without an expiry.
func (c *Consumer) Waiting(visit func(to string, expires int64)) {
	c.requests.each(func(r *request) { visit(r.To, r.expires) })
}

// TakeOver follows New on a server that replaces a failed one. The failed server has sent the deliveries up to sent, and
// probably no later one, so the consumer repeats the later ones. With rewind, a consumer without acknowledgements returns
// to sent; the stream must keep delivered messages then.
func (c *Consumer) TakeOver(sent store.Position, rewind bool, now int64) {
	if c.push.beat != 0 {
		c.push.beat = min(c.push.beat, nanos.Add(now, firstBeat))
	}
	switch delivered := c.state.Delivered(); {
	case sent.Delivery >= delivered.Delivery || sent.Stream > delivered.Stream:
	case c.cfg.Ack != AckNone:
		// A repeated delivery keeps the sequence of the first one, so only its time can tell.
		c.repeatNow(now, func(p store.PendingMessage) bool { return p.Delivery > sent.Delivery || p.Time == c.lastActive })
	case rewind:
		c.state.Stand(sent, sent)
		c.resume(now)
	}
}

// Unblock is called a moment after TakeOver. failed is the time at which the former server has failed. A consumer may be
// at MaxAckPending only because the acknowledgements went to that server. That is likely if its clients have acknowledged
// until the failure, and not since. Unblock then repeats the last deliveries. Call Run afterwards.
func (c *Consumer) Unblock(failed, takenOver, now int64) {
	from := failed - briskTime
	if c.cfg.MaxAckPending <= 0 || c.pending < c.cfg.MaxAckPending || c.lastAck < from || c.lastAck >= takenOver {
		return
	}
	c.repeatNow(now, func(p store.PendingMessage) bool { return p.Time >= from && p.Time < takenOver })
}

// repeatNow ends the wait of the chosen pending messages, unless that would use up their deliveries.
func (c *Consumer) repeatNow(now int64, chosen func(store.PendingMessage) bool) {
	if !c.cfg.repeats() {
		return
	}
	for _, p := range c.state.AllPending(nil) {
		if p.Time == spentTime || c.cfg.MaxDeliver > 0 && int(p.Deliveries) >= c.cfg.MaxDeliver || !chosen(p) {
			continue
		}
		p.Time = now - c.cfg.wait(p.Deliveries) // so the message is also due after another failure
		c.state.Put(p)
		c.repeat(p.Stream)
	}
}
