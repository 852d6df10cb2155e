package consumer

import (
	"slices"

	"peregrine/jetstream/internal/base/nanos"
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
func (cl *Clients) refusePriority(q *Request) (code int, text string) {
	policy := cl.cfg.Priority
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
	case !slices.Contains(cl.cfg.Groups, q.Group):
		return 400, "Bad Request - Invalid Priority Group"
	case q.Pin != "" && cl.pin.id != "" && q.Pin != cl.pin.id:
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

// eligible reports whether a request may receive the next message. overflows is Consumer.overflows.
func (cl *Clients) eligible(r *request, overflows func(*request) bool) bool {
	switch cl.cfg.Priority {
	case PriorityOverflow:
		return (r.MinPending <= 0 && r.MinAckPending <= 0) || overflows(r)
	case PriorityPinned:
		return cl.servesPin(r)
	}
	return true
}

// overflows reports whether the consumer has reached one of the thresholds of a request.
func (c *Consumer) overflows(r *request) bool {
	if r.MinPending > 0 && int64(c.count()-c.keys.numDeferred())+int64(c.pending.unsent) >= r.MinPending {
		return true
	}
	return r.MinAckPending > 0 && int64(c.pending.count) >= r.MinAckPending
}

// servesPin reports whether a request of a pinned group may receive the next message.
// It ends a request with an outdated pin.
func (cl *Clients) servesPin(r *request) bool {
	p := &cl.pin
	if r.Pin == p.id {
		return true // this client is pinned, or none is
	}
	if r.Pin != "" {
		cl.requests.end(cl.port, r, 423, "Nats-Wrong-Pin-Id")
	}
	return false
}

// markPin adds the pin's id to a delivery. If no client is pinned, it pins the client of r,
// unless r has no group.
func (cl *Clients) markPin(d *Delivery, r *request, now int64) {
	p := &cl.pin
	if cl.cfg.Priority != PriorityPinned {
		return
	}
	d.Pinned = true
	if p.id == "" && !r.Plain {
		*p = pinState{id: cl.port.NewID(), at: now}
		r.Pin = p.id
		cl.extendPin(now)
		cl.port.Advise(&Advisory{Event: Pinned, Group: r.Group, Pin: p.id})
	}
	d.Pin = p.id
}

func (cl *Clients) extendPin(now int64) {
	if cl.cfg.PriorityTimeout > 0 {
		cl.pin.until = nanos.Add(now, cl.cfg.PriorityTimeout)
	}
}

// endPin removes the pin, so that another client can receive messages.
func (cl *Clients) endPin(reason string) {
	p := &cl.pin
	group := ""
	if len(cl.cfg.Groups) > 0 {
		group = cl.cfg.Groups[0]
	}
	cl.port.Advise(&Advisory{Event: Unpinned, Group: group, Pin: p.id, Reason: reason})
	*p = pinState{}
}

// Unpin removes the pin, so that another client can receive messages. It
// returns false if no client was pinned. Call Run afterwards.
func (cl *Clients) Unpin() bool {
	if cl.pin.id == "" {
		return false
	}
	cl.endPin("admin")
	return true
}

func (cl *Clients) shownPin() (group, id string, at int64) {
	if cl.cfg.Priority == PriorityNone || len(cl.cfg.Groups) == 0 {
		return "", "", 0
	}
	return cl.cfg.Groups[0], cl.pin.id, cl.pin.at
}
