package consumer

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
)

// A delivery that has found no subscriber is taken back: its message stays pending with its delivery count reduced by one, and is queued
// before later messages. A pending message with no deliveries is unsent. It keeps its delivery sequence, so the next reader sees neither a
// gap nor a redelivery. A consumer without acknowledgements has pending messages only for this purpose.

const (
	// A subscriber can refuse a message, for example by its permissions. That reader then waits refusalPause, and twice as long
	// after each further refusal, until the consumer reports the problem at refusalsMax.
	refusalPause = 10 * time.Millisecond
	refusalsMax  = 8
)

// takeBackFailed takes back all deliveries that failed trackers have not counted.
func (c *Consumer) takeBackFailed(now int64) {
	t := c.transit
	for _, s := range t.open() { // a tracker that fails during the next loop must not lose only its later spans
		s.reader.gone = s.reader.Failed()
	}
	kept := t.spans[:0]
	for _, s := range t.open() {
		if !s.reader.gone {
			kept = append(kept, s)
			continue
		}
		reached := s.reached()
		c.spanArrived(&s, reached)
		for i := reached; i < s.count; i++ {
			c.takeBack(&s, i, now)
		}
		if reached < s.count && s.offset+reached == s.reader.Count() {
			c.readerFailed(s.reader, s.first+store.Seq(reached), now)
		}
	}
	clear(t.spans[len(kept):])
	t.spans = kept
	t.head = 0
	c.lowerFloor()
}

// takeBack undoes delivery number i of s.
func (c *Consumer) takeBack(s *span, i uint64, now int64) {
	seq := s.first + store.Seq(i)
	p, ok := c.state.Pending(seq)
	if !ok && c.cfg.Ack == AckNone && s.delivery != 0 && c.msgs.Has(seq) {
		p = store.PendingMessage{Stream: seq, Delivery: s.delivery + store.DeliverySeq(i), Deliveries: 1}
		c.pending.count++
	}
	if p.Deliveries == 0 || p.Time == spentTime || c.hasFailed(seq) {
		return // the message was settled or removed meanwhile
	}
	c.pending.undoDelivery(p, now)
}

// undelivered takes back a delivery that has found no subscriber on another server, if it is the newest one of its message.
func (c *Consumer) undelivered(a *Ack, now int64) {
	if !c.refute(a) {
		return
	}
	p, ok := c.state.Pending(a.Seq)
	if !ok || c.pending.again.has(a.Seq) || p.Time == spentTime || !a.isForNewest(&p) {
		return
	}
	if c.pending.copied[a.Seq] { // the other receiver has the message, unless it reports the same
		delete(c.pending.copied, a.Seq)
		return
	}
	retry := nanos.Add(now, refusalPause)
	if a.Kind == Denied {
		c.transit.countDenial(a.Seq)
		retry = retryAfter(c.transit.denials, now)
	}
	c.pending.undoDelivery(p, now)
	if c.cfg.Push() && c.clients.push.active { // the interest of that server may be outdated
		c.clients.push.retry = max(c.clients.push.retry, retry)
	}
	if a.Kind == Denied { // the report does not name the request, which would get the message again at once
		c.clients.requests.each(func(r *request) {
			r.retry = max(r.retry, retry)
			c.clients.requests.note(r)
		})
	}
}

// countDenial counts a report that another server has withheld a message. Several reports during one pause count once.
func (t *transit) countDenial(seq store.Seq) {
	if t.pending.again.has(t.denied) {
		return
	}
	if _, pending := t.state.Pending(t.denied); !pending {
		t.denials = 0
	}
	t.denied = seq
	t.denials++
	if t.denials == refusalsMax && t.last != nil {
		t.results.Unreachable(t.last.to, t.shown(seq))
	}
}

// retryAfter returns the end of the pause after that many consecutive refusals.
func retryAfter(refusals int, now int64) int64 {
	return nanos.Add(now, refusalPause<<(min(max(refusals, 1), refusalsMax)-1))
}

// undoDelivery queues a pending message as if its newest delivery had not happened.
func (ps *pendingSet) undoDelivery(p store.PendingMessage, now int64) {
	ps.open()
	delete(ps.resent, p.Stream)
	p.Deliveries--
	switch p.Deliveries {
	case 0:
		ps.unsent++
	case 1:
		ps.repeated--
	}
	p.Time = now - ps.cfg.wait(p.Deliveries) // so the message is also due after a restart
	ps.state.Put(p)
	ps.repeat(p.Stream)
	ps.again.unsorted = true
}

// readerFailed handles the first failed delivery to r. If its subject has a subscriber, the subscriber gets another attempt after a pause.
func (c *Consumer) readerFailed(r *reader, seq store.Seq, now int64) {
	if c.cfg.Push() {
		c.clients.push.restartFlow()
	}
	if c.closed || !c.port.Listening(r.to) {
		return
	}
	t := c.transit
	t.refusals++
	if t.refusals == refusalsMax {
		t.results.Unreachable(r.to, c.shown(seq))
	}
	retry := retryAfter(t.refusals, now)
	if c.cfg.Push() {
		c.clients.push.retry = retry
	} else {
		c.clients.refund(c.transit, r.request, int(r.sent-r.Count()), retry)
	}
}

// refund lets a request wait for n more messages from the time retry on, unless a status or its limit in bytes has ended it.
func (cl *Clients) refund(t *transit, r *request, n int, retry int64) {
	waiting := r.prev != nil || cl.requests.first == r
	if !waiting && !r.filled {
		return
	}
	r.Batch = max(r.Batch, 0) + n
	r.delivered = max(r.delivered-n, 0)
	r.filled = false
	r.retry = retry
	if !waiting {
		r.Tag = cl.tagFor(t, &r.Request)
		cl.requests.enqueue(r, cl.cfg.Priority)
		cl.requests.countTag(r, 1)
	}
	cl.requests.note(r)
}

// noteCopies records that the newest delivery of a message had several receivers.
func (ps *pendingSet) noteCopies(seq store.Seq) {
	if _, pending := ps.state.Pending(seq); !pending {
		return
	}
	if ps.copied == nil {
		ps.copied = map[store.Seq]bool{}
	}
	ps.copied[seq] = true
}

// resumeUnsent queues the unsent messages of the stored state.
func (ps *pendingSet) resumeUnsent() {
	for _, p := range ps.state.AllPending(nil) {
		if ps.cfg.Ack == AckNone && p.Deliveries == 1 && p.Time != spentTime { // the result of its second attempt is unknown
			p.Deliveries = 0
			ps.state.Put(p)
		}
		if p.Deliveries == 0 && p.Time != spentTime {
			ps.unsent++
			ps.repeat(p.Stream)
		}
	}
	if ps.unsent > 0 {
		ps.skippedAck = ps.state.Delivered().Stream
		ps.again.unsorted = true
	}
}

// sortAgain sorts the redelivery queue by first delivery. It drops the unsent messages that a new filter excludes, and does
// not settle them: a work queue keeps them for another consumer.
func (c *Consumer) sortAgain() {
	c.pending.again.unsorted = false
	queue := make([]store.PendingMessage, 0, c.pending.again.len())
	for _, seq := range c.pending.again.sorted() {
		switch p, ok := c.state.Pending(seq); {
		case !ok:
		case p.Deliveries == 0 && c.excludes(seq):
			c.forget(p)
			c.moveFloor(p)
		default:
			queue = append(queue, p)
		}
	}
	slices.SortStableFunc(queue, func(a, b store.PendingMessage) int { return cmp.Compare(a.Delivery, b.Delivery) })
	c.pending.again.clear()
	for _, p := range queue {
		c.pending.repeat(p.Stream)
	}
}

// excludes reports whether the filter matches no stored message with this sequence. After a read error, the message stays.
func (e *environment) excludes(seq store.Seq) bool {
	if e.cfg.Filter.All() || e.isReturned(seq) {
		return false
	}
	subject, err := e.msgs.Subject(seq)
	if err != nil {
		return errors.Is(err, store.ErrNotFound)
	}
	return !e.cfg.Filter.Matches(subject)
}

// lowerFloor moves the ack floor of a consumer without acknowledgements below its unsent messages.
func (c *Consumer) lowerFloor() {
	if c.cfg.Ack == AckNone && c.pending.count > 0 {
		c.pending.sort(c.reorders())
		c.standBelowPending()
	}
}

// standBelowPending sets the ack floor just below the first pending message, or to the last delivery if there is none.
func (c *Consumer) standBelowPending() {
	floor := c.state.Delivered()
	if low, ok := c.pending.lowest(); ok {
		floor = store.Position{Delivery: max(low.Delivery, 1) - 1, Stream: low.Stream - 1}
	}
	c.setPositions(c.state.Delivered(), floor)
}

// attempt identifies one delivery to a reader.
type attempt struct {
	reader *reader
	offset uint64 // number of the reader's earlier deliveries
}

// resend notes that the next delivery to r has an unsent message. r may be nil.
func (ps *pendingSet) resend(seq store.Seq, r *reader) {
	ps.unsent--
	if r == nil {
		return
	}
	if ps.resent == nil {
		ps.resent = map[store.Seq]attempt{}
	}
	ps.resent[seq] = attempt{reader: r, offset: r.sent}
}

// unseen reports whether no delivery of a pending message has reached a subscriber.
func (ps *pendingSet) unseen(t *transit, p *store.PendingMessage) bool {
	if t.remote(p.Stream) != nil {
		return true
	}
	if a, ok := ps.resent[p.Stream]; ok {
		return a.reader.Count() <= a.offset
	}
	return p.Deliveries == 0 || t.carries(p.Stream) || t.mayAwaitReport(p.Stream)
}
