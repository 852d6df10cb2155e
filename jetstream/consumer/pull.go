package consumer

import (
	"fmt"
	"time"

	"peregrine/jetstream/internal/base/nanos"
)

// A Request is a pull request of a client.
type Request struct {
	To        string // subject for the messages
	Tag       int    // a value of the caller, returned with everything that is sent to To
	Batch     int    // number of messages; below 1 it counts as 1, but is shown unchanged
	MaxBytes  int    // 0: no limit
	Expires   time.Duration
	NoWait    bool
	Heartbeat time.Duration

	// Bad is the reason why the request could not be parsed, or "".
	Bad string
	// Plain means that the request was not JSON, so it has no group.
	Plain bool
	// NoMemory means that the server has no memory for more waiting requests. The consumer then keeps only a few.
	NoMemory bool

	Group                     string
	MinPending, MinAckPending int64
	Pin                       string
	Priority                  int
}

// request is a waiting Request.
type request struct {
	Request
	bytes      int // its part of requestList.bytes
	delivered  int
	expires    int64         // 0: never
	beat       int64         // time of the next heartbeat; 0: none
	reader     *reader       // of its deliveries; nil before the first one
	retry      int64         // end of the pause after a refused delivery, or for a slow reader; 0: none
	pause      time.Duration // the length of the latter; 0: the reader is not slow
	looked     int64         // time at which the reader was last found without a backlog
	filled     bool          // it has ended without a status, because its batch is complete
	prev, next *request
}

// requestList holds the waiting requests in the order in which they are served.
type requestList struct {
	first, last *request
	len         int
	bytes       int
	noWait      int       // number of requests with no_wait
	soonest     int64     // earliest time at which a request expires or needs a heartbeat; 0: never
	tags        *tagIndex // nil while the list is short
}

func (l *requestList) push(r *request) { l.insert(r, nil) }

// insert inserts r before another request, or at the end if before is nil.
func (l *requestList) insert(r, before *request) {
	r.next = before
	if before != nil {
		r.prev, before.prev = before.prev, r
	} else {
		r.prev, l.last = l.last, r
	}
	if r.prev != nil {
		r.prev.next = r
	} else {
		l.first = r
	}
	l.len++
	l.bytes += r.bytes
	if r.NoWait {
		l.noWait++
	}
	l.note(r)
}

func (l *requestList) note(r *request) {
	for _, at := range [...]int64{r.expires, r.beat, r.retry} {
		if at != 0 && (l.soonest == 0 || at < l.soonest) {
			l.soonest = at
		}
	}
}

func (l *requestList) remove(r *request) {
	l.unlink(r)
	l.countTag(r, -1)
}

// unlink takes out a request that is about to be inserted again.
func (l *requestList) unlink(r *request) {
	if r.prev != nil {
		r.prev.next = r.next
	} else {
		l.first = r.next
	}
	if r.next != nil {
		r.next.prev = r.prev
	} else {
		l.last = r.prev
	}
	r.prev, r.next = nil, nil
	l.len--
	l.bytes -= r.bytes
	if r.NoWait {
		l.noWait--
	}
}

// each calls f for every request. f may remove that request.
func (l *requestList) each(f func(r *request)) {
	for r := l.first; r != nil; {
		next := r.next
		f(r)
		r = next
	}
}

const (
	// requestBytes is about the memory of a waiting request without its texts.
	requestBytes = 200
	// assuredBytes is the memory for the requests of a consumer on a full server. A client sends its next request before the last one ends.
	assuredBytes = 2 << 10
)

func (q *Request) memory() int { return requestBytes + len(q.To) + len(q.Group) + len(q.Pin) }

// WaitingBytes returns about the memory of the waiting requests.
func (cl *Clients) WaitingBytes() int { return cl.requests.bytes }

// refusal returns the text of a status if the list has no room for q, or "". Clients know the beginning of the text.
func (l *requestList) refusal(q *Request, maxWaiting int) string {
	switch {
	case l.len >= max(maxWaiting, 1):
		return "Exceeded MaxWaiting"
	case q.NoMemory && l.bytes+q.memory() > assuredBytes:
		return "Exceeded MaxWaiting - the server has no memory for more waiting pull requests"
	}
	return ""
}

// Pull handles a pull request. Call Run afterwards.
func (c *Consumer) Pull(q *Request, now int64) {
	if q.To == "" || c.closed {
		return
	}
	c.clients.used = now
	tag := c.clients.tagFor(c.transit, q)
	if code, text := c.clients.refuse(q); text != "" {
		c.port.Tell(&Status{To: q.To, Tag: tag, Code: code, Text: text})
		return
	}
	if c.cfg.Priority == PriorityPinned && q.Pin != "" && q.Pin == c.clients.pin.id {
		c.clients.extendPin(now)
	}
	if c.clients.requests.refusal(q, c.cfg.MaxWaiting) != "" {
		c.clients.expireRequests(now)
	}
	if q.NoWait {
		if code, text := c.refuseNoWait(q); text != "" {
			c.port.Tell(&Status{To: q.To, Tag: tag, Code: code, Text: text})
			return
		}
	}
	if text := c.clients.requests.refusal(q, c.cfg.MaxWaiting); text != "" {
		// A client with heartbeats notices that they are missing.
		if q.Heartbeat == 0 {
			c.port.Tell(&Status{To: q.To, Tag: tag, Code: 409, Text: text})
		}
		return
	}
	r := &request{Request: *q, bytes: q.memory()}
	r.Tag = tag
	if q.Expires > 0 {
		r.expires = nanos.Add(now, q.Expires)
	}
	if q.Heartbeat > 0 {
		r.beat = nanos.Add(now, q.Heartbeat)
	}
	c.clients.requests.enqueue(r, c.cfg.Priority)
	c.clients.requests.countTag(r, 1)
}

// refuse checks a request against the configuration. It returns an empty text if
// the request is allowed.
func (cl *Clients) refuse(q *Request) (code int, text string) {
	cfg := cl.cfg
	switch {
	case cfg.Push():
		return 409, "Consumer is push based"
	case q.Bad != "":
		return 400, "Bad Request - " + q.Bad
	case q.Heartbeat > 0 && q.Heartbeat > q.Expires/2:
		return 400, "Bad Request - heartbeat value too large"
	case cfg.MaxRequestBatch > 0 && q.Batch > cfg.MaxRequestBatch:
		return 409, fmt.Sprintf("Exceeded MaxRequestBatch of %d", cfg.MaxRequestBatch)
	case cfg.MaxRequestExpires > 0 && q.Expires > cfg.MaxRequestExpires:
		return 409, fmt.Sprintf("Exceeded MaxRequestExpires of %v", cfg.MaxRequestExpires)
	case cfg.MaxRequestMaxBytes > 0 && q.MaxBytes > cfg.MaxRequestMaxBytes:
		return 409, fmt.Sprintf("Exceeded MaxRequestMaxBytes of %d", cfg.MaxRequestMaxBytes)
	}
	return cl.refusePriority(q)
}

// refuseNoWait returns a status if a no_wait request would receive no message.
func (c *Consumer) refuseNoWait(q *Request) (code int, text string) {
	there := int64(c.count()) + int64(c.pending.again.len())
	if c.keys != nil && len(c.keys.open) == 0 {
		there -= int64(c.keys.numDeferred())
	}
	if there == 0 {
		if q.Expires == 0 && !c.transit.awaitsDepartedReader() {
			if c.counted {
				c.begin(c.lastStored())
			}
			return 404, "No Messages"
		}
		return 0, ""
	}
	c.clients.requests.dropUninterested(c.port)
	wanted := int64(0)
	c.clients.requests.each(func(r *request) { wanted += int64(r.Batch) })
	if there < wanted {
		return 408, "Requests Pending"
	}
	return 0, ""
}

// dropUninterested removes the requests whose clients no longer listen.
func (l *requestList) dropUninterested(port Port) {
	l.each(func(r *request) {
		if !port.Listening(r.To) {
			l.remove(r)
		}
	})
}

// tickRequests handles the requests when one of them expires or needs a heartbeat. That moment
// also ends the no_wait requests that MaxAckPending has held up.
func (cl *Clients) tickRequests(hasWork func() bool, now int64) {
	due := false // soonest may be too early
	if cl.requests.noWait > 0 {
		cl.requests.each(func(r *request) { due = due || r.expired(now) || (r.beat != 0 && r.beat <= now) })
	}
	if due {
		cl.endNoWait(hasWork, now)
	}
	cl.expireRequests(now)
}

func (r *request) expired(now int64) bool { return r.expires != 0 && r.expires <= now }

// timeOut ends a request that has expired. It has kept the consumer in use until now.
func (cl *Clients) timeOut(r *request, now int64) {
	cl.used = now
	cl.requests.end(cl.port, r, 408, "Request Timeout")
}

// endNoWait ends the no_wait requests when the consumer has no message for them. A request with an
// expiry waits for its first message.
func (cl *Clients) endNoWait(hasWork func() bool, now int64) {
	if cl.requests.noWait == 0 {
		return
	}
	cl.requests.each(func(r *request) {
		waitsForReader := r.pause > 0 && hasWork()
		if r.NoWait && !waitsForReader && !r.expired(now) && (r.delivered > 0 || r.expires == 0) {
			cl.used = now
			cl.requests.remove(r)
			cl.port.Tell(&Status{To: r.To, Tag: r.Tag, Code: 404, Text: "No Messages"})
			cl.requests.reportCompletion(cl.port, r)
		}
	})
}

// pick returns the request that receives the next message, which has size bytes, or
// nil if there is none. It ends requests that cannot take a message of this size.
func (cl *Clients) pick(t *transit, overflows func(*request) bool, size int, now int64) *request {
	for r := cl.requests.first; r != nil; {
		next := r.next
		switch {
		case r.expired(now):
			cl.timeOut(r, now)
		case cl.pausesRequest(t, r, now) || !cl.eligible(r, overflows):
		case !cl.port.Listening(r.To):
			cl.requests.remove(r)
		case r.MaxBytes > 0 && size > r.MaxBytes:
			cl.requests.end(cl.port, r, 409, "Message Size Exceeds MaxBytes")
			cl.requests.reportCompletion(cl.port, r)
		default:
			return r
		}
		r = next
	}
	return nil
}

// end ends a request with a status. The status includes the numbers of messages
// and bytes that the request has not received.
func (l *requestList) end(port Port, r *request, code int, text string) {
	l.remove(r)
	port.Tell(&Status{To: r.To, Tag: r.Tag, Code: code, Text: text, Ended: true, PendingMessages: r.Batch, PendingBytes: r.MaxBytes})
}

// served counts a message for a request, and ends the request when it is
// complete.
func (cl *Clients) served(r *request, size int, now int64) {
	r.delivered++
	r.Batch--
	bounded := r.MaxBytes > 0
	if bounded {
		if r.MaxBytes -= size; r.MaxBytes == 0 {
			r.Batch = 0
		}
	}
	if r.Heartbeat > 0 {
		r.beat = nanos.Add(now, r.Heartbeat)
	}
	if r.Batch > 0 {
		cl.requests.unlink(r)
		cl.requests.enqueue(r, cl.cfg.Priority)
		return
	}
	cl.requests.remove(r)
	cl.requests.reportCompletion(cl.port, r)
	r.filled = !bounded
	if bounded && r.MaxBytes > 0 {
		cl.port.Tell(&Status{
			To: r.To, Tag: r.Tag, Code: 409, Text: "Batch Completed", Ended: true, PendingMessages: r.Batch, PendingBytes: r.MaxBytes,
		})
	}
}

// expireRequests ends requests that have expired or whose client no longer
// listens, and sends heartbeats.
func (cl *Clients) expireRequests(now int64) {
	cl.requests.soonest = 0
	cl.requests.each(func(r *request) {
		switch {
		case r.expired(now):
			cl.timeOut(r, now)
			return
		case !cl.port.Listening(r.To):
			cl.requests.remove(r)
			return
		case r.beat != 0 && r.beat <= now:
			cl.port.Tell(&Status{To: r.To, Tag: r.Tag, Code: 100, Text: "Idle Heartbeat", Placed: true, Last: cl.shownDelivered()})
			r.beat = nanos.Add(now, r.Heartbeat)
		}
		if r.retry <= now {
			r.retry = 0
		}
		cl.requests.note(r)
	})
}
