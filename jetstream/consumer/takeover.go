package consumer

import (
	"time"

	"peregrine/jetstream/store"
)

// When a server fails, its in-flight deliveries and acknowledgements are lost. This file lets the consumer resume on
// another server without waiting for AckWait.

const (
	// firstBeat is the time after TakeOver at which an idle push consumer sends a heartbeat. The heartbeat shows
	// its client that the last deliveries are missing.
	firstBeat = 20 * time.Millisecond
	// activeTime is the longest time between the last acknowledgement, the last delivery and a failure for RepeatLost.
	activeTime = int64(250 * time.Millisecond)
)

// Waiting calls visit for each waiting request. expires is 0 for a request without an expiry.
func (cl *Clients) Waiting(visit func(to string, expires int64)) {
	cl.requests.each(func(r *request) { visit(r.To, r.expires) })
}

// TakeOver is called after New on a server that replaces a failed one. The failed server has sent the deliveries up to sent, and probably
// no later one, so the consumer repeats the later ones. If rewind is set, a consumer without acknowledgements returns to sent; the stream
// must keep delivered messages then. The result has the fields that RepeatLost needs.
func (c *Consumer) TakeOver(sent store.Position, rewind bool, now int64) Info {
	c.clients.Rerouted(now)
	switch delivered := c.state.Delivered(); {
	case sent.Delivery >= delivered.Delivery || sent.Stream > delivered.Stream:
	case c.cfg.Ack != AckNone:
		// A repeated delivery keeps the sequence of the first one, so only its time can tell.
		c.repeatNow(now, func(p store.PendingMessage) bool { return p.Delivery > sent.Delivery || p.Time == c.lastActive })
	case rewind:
		for _, p := range c.state.AllPending(nil) {
			if p.Stream > sent.Stream {
				c.state.Settle(p.Stream)
			}
		}
		c.pending.reset() // resume counts them again
		c.state.Stand(sent, sent)
		c.resume(now)
	}
	return Info{Delivered: c.state.Delivered(), LastDelivery: c.lastActive, LastAck: c.lastAck}
}

// RepeatLost is called a moment after TakeOver, with its result. failed is the time at which the former server has failed.
// If the clients were acknowledging until then, RepeatLost repeats the last deliveries of that server in two cases:
//
//   - The consumer is at MaxAckPending, and no acknowledgement has come since. The acknowledgements probably went to the failed server.
//   - A later delivery is acknowledged already. The messages were probably lost in transit.
//
// Call Run afterwards.
func (c *Consumer) RepeatLost(before Info, failed, now int64) {
	from := failed - activeTime
	switch {
	case before.LastAck < from:
		return
	case c.lastAck == before.LastAck && c.cfg.MaxAckPending > 0 && c.pending.count >= c.cfg.MaxAckPending:
	case c.pending.settledAfter(before):
		from = before.LastAck // an acknowledgement shows that the path to the client worked until then
	default:
		return
	}
	c.repeatNow(now, func(p store.PendingMessage) bool { return p.Time >= from && p.Time <= before.LastDelivery })
}

// settledAfter reports whether a delivery since an earlier state is settled.
func (ps *pendingSet) settledAfter(before Info) bool {
	open := before.Delivered.Delivery
	ps.state.Each(func(p store.PendingMessage) bool {
		if p.Delivery > before.Delivered.Delivery || p.Time > before.LastDelivery {
			open++
		}
		return true
	})
	return ps.state.Delivered().Delivery > open
}

// repeatNow ends the wait of the chosen pending messages, unless that would use up their deliveries. A message with
// a key always waits: its worker may still run, and the first of two acknowledgements would free the key.
func (c *Consumer) repeatNow(now int64, chosen func(store.PendingMessage) bool) {
	if !c.cfg.repeats() {
		return
	}
	for _, p := range c.state.AllPending(nil) {
		if p.Time == spentTime || (c.cfg.MaxDeliver > 0 && int(p.Deliveries) >= c.cfg.MaxDeliver) || !chosen(p) {
			continue
		}
		if c.hasFailed(p.Stream) || c.keys.holds(p.Stream) || (c.reorders() && c.isGone(p.Stream)) {
			continue
		}
		p.Time = now - c.cfg.wait(p.Deliveries) // so the message is also due after another failure
		c.state.Put(p)
		c.pending.repeat(p.Stream)
	}
}
