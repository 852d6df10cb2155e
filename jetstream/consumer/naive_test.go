package consumer

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"peregrine/jetstream/store"
)

// naive is a consumer that looks at everything it has each time: no heaps, no counters and nothing
// read ahead. It writes down what bench does.
type naive struct {
	cfg    Config
	now    int64
	msgs   []naiveMessage // all, also removed ones, by sequence
	next   store.Seq
	bound  store.Seq // up to it only the last message of each subject counts, as it was at the start
	newest map[store.Seq]bool

	pending   map[store.Seq]*store.PendingMessage
	again     []store.Seq
	delivered store.DeliverySeq
	requests  []*naiveRequest
	listening bool
	pin       string
	pinEnds   int64
	ids       int
	log       []string
}

type naiveMessage struct {
	subject string
	time    int64
	gone    bool
}

type naiveRequest struct {
	Request
	ends int64
	got  int
}

func (n *naive) say(format string, args ...any) { n.log = append(n.log, fmt.Sprintf(format, args...)) }

func (n *naive) wants(seq store.Seq) bool {
	m := &n.msgs[seq-1]
	return !m.gone && n.cfg.Filter.Matches(m.subject) && (seq > n.bound || n.newest[seq])
}

// undelivered returns the messages to be delivered yet.
func (n *naive) undelivered() (all []store.Seq) {
	for seq := n.next; int(seq) <= len(n.msgs); seq++ {
		if n.wants(seq) {
			all = append(all, seq)
		}
	}
	return all
}

func (n *naive) remove(seq store.Seq) {
	n.msgs[seq-1].gone = true
	n.settle(seq)
}

func (n *naive) settle(seq store.Seq) {
	delete(n.pending, seq)
	n.again = slices.DeleteFunc(n.again, func(s store.Seq) bool { return s == seq })
}

// spent tells whether a message was delivered as often as allowed, and forgets it then.
func (n *naive) spent(seq store.Seq) bool {
	if n.cfg.MaxDeliver == 0 || int(n.pending[seq].Deliveries) < n.cfg.MaxDeliver {
		return false
	}
	n.settle(seq)
	return true
}

func (n *naive) ack(kind AckKind, seq store.Seq, delay int64) {
	p := n.pending[seq]
	switch {
	case kind == Acked || kind == Termed:
		for other := range maps.Clone(n.pending) {
			if other == seq || (n.cfg.Ack == AckAll && other < seq) {
				n.settle(other)
			}
		}
	case p == nil:
	case kind == Working:
		p.Time = n.now
	case kind == Naked && delay > 0:
		n.again = slices.DeleteFunc(n.again, func(s store.Seq) bool { return s == seq })
		p.Time = n.now + delay - n.cfg.wait(p.Deliveries)
	case kind == Naked:
		p.Time = n.now - n.cfg.wait(p.Deliveries)
		if !slices.Contains(n.again, seq) {
			n.again = append(n.again, seq)
		}
	}
	n.run()
}

func (n *naive) pull(q Request) {
	r := &naiveRequest{Request: q}
	if q.Expires > 0 {
		r.ends = n.now + int64(q.Expires)
	}
	if n.cfg.Priority == PriorityPinned && q.Pin != "" && n.pin != "" {
		if q.Pin != n.pin {
			n.say("%s: 423 Nats-Pin-Id mismatch", q.To)
			return
		}
		n.pinEnds = n.now + int64(n.cfg.PriorityTimeout)
	}
	if there := len(n.undelivered()) + len(n.again); q.NoWait && there == 0 && q.Expires == 0 {
		n.say("%s: 404 No Messages", q.To)
		return
	} else if q.NoWait && there > 0 {
		for _, other := range n.requests {
			there -= other.Batch
		}
		if there < 0 {
			n.say("%s: 408 Requests Pending", q.To)
			return
		}
	}
	n.enqueue(r)
	n.run()
}

func (n *naive) enqueue(r *naiveRequest) {
	at := len(n.requests)
	if n.cfg.Priority == PriorityLevels {
		for at > 0 && n.requests[at-1].Priority > r.Priority {
			at--
		}
	}
	n.requests = slices.Insert(n.requests, at, r)
}

func (n *naive) end(r *naiveRequest, text string) {
	n.drop(r)
	n.say("%s: %s unfilled=%d,%d", r.To, text, r.Batch, r.MaxBytes)
}

func (n *naive) drop(r *naiveRequest) {
	n.requests = slices.DeleteFunc(n.requests, func(other *naiveRequest) bool { return other == r })
}

// run delivers what may be delivered.
func (n *naive) run() {
	for n.listening || len(n.requests) > 0 {
		seq, repeated, gated := n.choose()
		if seq == 0 {
			if !gated {
				n.endNoWait()
			}
			return
		}
		count, left := uint32(1), len(n.undelivered())
		if repeated {
			count = n.pending[seq].Deliveries + 1
		} else {
			left--
		}
		m := &n.msgs[seq-1]
		ack := fmt.Sprintf("$JS.ACK.S.C.%d.%d.%d.%d.%d", count, seq, n.delivered+1, m.time, left)
		if n.cfg.Push() {
			n.deliver(seq, count, n.cfg.DeliverSubject, left, "")
			continue
		}
		size := len(m.subject) + len(ack) + len("payload")
		r := n.receiver(size)
		if r == nil {
			n.endNoWait()
			return
		}
		n.deliver(seq, count, r.To, left, n.pinned(r))
		n.served(r, size)
	}
}

// endNoWait ends the requests that do not wait for further messages, unless they expire now.
func (n *naive) endNoWait() {
	for _, r := range slices.Clone(n.requests) {
		if r.NoWait && (r.ends == 0 || (r.got > 0 && r.ends > n.now)) {
			n.drop(r)
			n.say("%s: 404 No Messages", r.To)
		}
	}
}

// choose finds the next message.
func (n *naive) choose() (seq store.Seq, repeated, gated bool) {
	for len(n.again) > 0 {
		if seq := n.again[0]; !n.spent(seq) {
			return seq, true, false
		}
	}
	if n.cfg.MaxAckPending > 0 && n.cfg.Ack != AckNone && len(n.pending) >= n.cfg.MaxAckPending {
		return 0, false, true
	}
	if undelivered := n.undelivered(); len(undelivered) > 0 {
		return undelivered[0], false, false
	}
	return 0, false, false
}

func (n *naive) deliver(seq store.Seq, count uint32, to string, left int, pin string) {
	n.delivered++
	if count == 1 {
		n.next = seq + 1
	}
	n.settle(seq)
	if n.cfg.Ack != AckNone {
		n.pending[seq] = &store.PendingMessage{Stream: seq, Time: n.now, Deliveries: count}
	}
	n.say("%s: %d %s #%d num_pending=%d%s", to, seq, n.msgs[seq-1].subject, count, left, pin)
}

// receiver is the first request that may have a message of this size.
func (n *naive) receiver(size int) *naiveRequest {
	for _, r := range slices.Clone(n.requests) {
		switch {
		case n.cfg.Priority == PriorityPinned && r.Pin != n.pin:
			if r.Pin != "" {
				n.end(r, "423 Nats-Wrong-Pin-Id")
			}
		case n.cfg.Priority == PriorityOverflow && r.MinPending > 0 && len(n.undelivered()) < int(r.MinPending):
		case r.MaxBytes > 0 && size > r.MaxBytes:
			n.end(r, "409 Message Size Exceeds MaxBytes")
		default:
			return r
		}
	}
	return nil
}

func (n *naive) pinned(r *naiveRequest) string {
	if n.cfg.Priority != PriorityPinned {
		return ""
	}
	if n.pin == "" {
		n.ids++
		n.pin, n.pinEnds = fmt.Sprint("id", n.ids), n.now+int64(n.cfg.PriorityTimeout)
		r.Pin = n.pin
	}
	return " pin=" + n.pin
}

func (n *naive) served(r *naiveRequest, size int) {
	n.drop(r)
	r.got++
	r.Batch--
	bounded := r.MaxBytes > 0
	if bounded {
		if r.MaxBytes -= size; r.MaxBytes == 0 {
			r.Batch = 0
		}
	}
	if r.Batch > 0 {
		n.enqueue(r)
	} else if bounded && r.MaxBytes > 0 {
		n.say("%s: 409 Batch Completed unfilled=%d,%d", r.To, r.Batch, r.MaxBytes)
	}
}

// pass moves the clock from one thing that is due to the next.
func (n *naive) pass(d time.Duration) {
	for end := n.now + int64(d); ; {
		at := int64(0)
		due := func(t int64) {
			if t > n.now && t <= end && (at == 0 || t < at) {
				at = t
			}
		}
		for _, p := range n.pending {
			due(p.Time + n.cfg.wait(p.Deliveries))
		}
		for _, r := range n.requests {
			due(r.ends)
		}
		due(n.pinEnds)
		if at == 0 {
			n.now = end
			return
		}
		n.now = at
		n.tick()
		n.run()
	}
}

func (n *naive) tick() {
	for _, seq := range slices.Sorted(maps.Keys(n.pending)) {
		p := n.pending[seq]
		if p.Time+n.cfg.wait(p.Deliveries) <= n.now && !slices.Contains(n.again, seq) && !n.spent(seq) {
			n.again = append(n.again, seq)
		}
	}
	if slices.ContainsFunc(n.requests, func(r *naiveRequest) bool { return r.ends != 0 && r.ends <= n.now }) {
		n.endNoWait()
	}
	for _, r := range slices.Clone(n.requests) {
		if r.ends != 0 && r.ends <= n.now {
			n.end(r, "408 Request Timeout")
		}
	}
	if n.pinEnds != 0 && n.pinEnds <= n.now {
		n.pin, n.pinEnds = "", 0
	}
}

// state is what Info shows, as far as it follows from the model.
func (n *naive) state() string {
	repeated := 0
	for _, p := range n.pending {
		if p.Deliveries > 1 {
			repeated++
		}
	}
	return fmt.Sprintf("ack_pending=%d repeated=%d waiting=%d num_pending=%d delivered=%d", len(n.pending), repeated, len(n.requests),
		len(n.undelivered()), n.delivered)
}

func (n *naive) told() string {
	text := strings.Join(n.log, "\n")
	n.log = nil
	return text
}
