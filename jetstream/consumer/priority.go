package consumer

import (
	"slices"

	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
)

// pinState holds the pinned client, which receives all messages of its group.
//
//	no pin ──a request gets a message──▶ pinned ──time out, Unpin──▶ no pin
type pinState struct {
	id    string // "": no client is pinned
	at    int64
	until int64 // time at which the pin ends without further requests
}

// refusePriority returns an error if the request's group or priority is
// invalid.
func (c *Consumer) refusePriority(q *Request) (code int, text string) {
	policy := c.cfg.Priority
	switch {
	case (q.MinPending > 0 || q.MinAckPending > 0) && policy != PriorityOverflow:
		return 400, "Bad Request - Not a Overflow Priority consumer"
	case q.Pin != "" && policy != PriorityPinned:
		return 400, "Bad Request - Not a Pinned Client Priority consumer"
	case q.Priority < 0 || q.Priority > 9:
		return 400, "Bad Request - Priority must be between 0 and 9"
	case policy == PriorityNone || q.Plain:
		return 0, ""
	case q.Group == "":
		return 400, "Bad Request - Priority Group missing"
	case !slices.Contains(c.cfg.Groups, q.Group):
		return 400, "Bad Request - Invalid Priority Group"
	case q.Pin != "" && c.pin.id != "" && q.Pin != c.pin.id:
		return 423, "Nats-Pin-Id mismatch"
	}
	return 0, ""
}

// enqueue inserts a request according to its priority.
func (l *requestList) enqueue(r *request, policy PriorityPolicy) {
	if policy != PriorityLevels {
		l.push(r)
		return
	}
	before := l.first
	for before != nil && before.Priority <= r.Priority {
		before = before.next
	}
	l.insert(r, before)
}

// eligible reports whether a request may receive the next message.
func (c *Consumer) eligible(r *request, now int64) bool {
	switch c.cfg.Priority {
	case PriorityOverflow:
		if r.MinPending <= 0 && r.MinAckPending <= 0 {
			return true
		}
		if r.MinPending > 0 && int64(c.count()-c.keys.numDeferred())+int64(c.pending.unsent) >= r.MinPending {
			return true
		}
		return r.MinAckPending > 0 && int64(c.pending.count) >= r.MinAckPending
	case PriorityPinned:
		return c.pin.serves(c, r)
	}
	return true
}

// serves reports whether a request of a pinned group may receive the next message.
// It ends a request with an outdated pin.
func (p *pinState) serves(c *Consumer, r *request) bool {
	if r.Pin == p.id {
		return true // this client is pinned, or none is
	}
	if r.Pin != "" {
		c.requests.end(c.port, r, 423, "Nats-Wrong-Pin-Id")
	}
	return false
}

// mark adds the pin's id to a delivery. If no client is pinned, it pins the client of r,
// unless r has no group.
func (p *pinState) mark(c *Consumer, d *Delivery, r *request, now int64) {
	if c.cfg.Priority != PriorityPinned {
		return
	}
	d.Pinned = true
	if p.id == "" && !r.Plain {
		*p = pinState{id: c.port.NewID(), at: now}
		r.Pin = p.id
		p.extend(c, now)
		c.port.Advise(&Advisory{Event: Pinned, Group: r.Group, Pin: p.id})
	}
	d.Pin = p.id
}

func (p *pinState) extend(c *Consumer, now int64) {
	if c.cfg.PriorityTimeout > 0 {
		p.until = nanos.Add(now, c.cfg.PriorityTimeout)
	}
}

func (p *pinState) tick(c *Consumer, now int64) {
	if p.id != "" && p.until != 0 && p.until <= now {
		p.end(c, "timeout")
	}
}

// end removes the pin, so that another client can receive messages.
func (p *pinState) end(c *Consumer, reason string) {
	group := ""
	if len(c.cfg.Groups) > 0 {
		group = c.cfg.Groups[0]
	}
	c.port.Advise(&Advisory{Event: Unpinned, Group: group, Pin: p.id, Reason: reason})
	*p = pinState{}
}

// Unpin removes the pin, so that another client can receive messages. It
// returns false if no client was pinned. Call Run afterwards.
func (c *Consumer) Unpin() bool {
	if c.pin.id == "" {
		return false
	}
	c.pin.end(c, "admin")
	return true
}

func (p *pinState) shown(c *Consumer) (group, id string, at int64) {
	if c.cfg.Priority == PriorityNone || len(c.cfg.Groups) == 0 {
		return "", "", 0
	}
	return c.cfg.Groups[0], p.id, p.at
}

// settleFlow settles the messages that a client reports as processed.
func (c *Consumer) settleFlow(upTo uint64, now int64) {
	c.lastAck = now
	c.settleTo(min(store.Seq(upTo), c.state.Delivered().Stream))
}
