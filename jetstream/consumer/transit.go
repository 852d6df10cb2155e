package consumer

import (
	"slices"
	"sort"
	"time"

	"peregrine/internal/base/tracking"
	"peregrine/jetstream/store"
)

// A delivery is in transit from the consumer's decision until an event loop has passed it to a subscriber. That may take an
// fsync or a round of replication, during which the reader can leave. This file records the deliveries in transit, and
// takeback.go handles those that fail.

// A TrackingPort is a Port that reports the results of deliveries to their trackers. With any other Port, each delivery counts
// as successful at once.
type TrackingPort interface {
	// Waker returns a function that schedules calls of Collect and Run, or nil if the port reports no results. Any goroutine
	// may call that function.
	Waker() func()
	// RemovesSettled reports whether Port.Settled can remove a message from the stream.
	RemovesSettled() bool
	// Backlogged reports whether the readers of a subject are so far behind that deliveries have to wait.
	Backlogged(to string) bool
	// Unreachable reports that a subject has a subscriber, but that several attempts to deliver a message there have failed.
	Unreachable(to string, seq store.Seq)
}

// transitPause is the time by which the deadline of a message moves while its delivery is in transit.
const transitPause = int64(50 * time.Millisecond)

// transit holds the deliveries whose results the consumer has not collected. The limits on the output of a shard bound it.
//
// Invariant: the spans are in the order of the deliveries, so the last one ends with the newest delivery to its reader.
type transit struct {
	*environment
	pending *pendingSet
	results TrackingPort // the same as port

	sender tracking.Sender
	spans  []span  // in the order of the deliveries
	head   int     // the spans before this index are collected
	last   *reader // of the newest delivery

	refusals int // consecutive failures while the subject had a subscriber

	// A delivery that crosses a link counts as successful, so the refusals that other servers report have their own count.
	denials int
	denied  store.Seq // of the last counted report; the count restarts when this message is settled

	unconfirmed unconfirmed
	slow        map[string]int64 // subjects whose readers have a backlog on another server, with the time at which that report expires
}

// reader tracks the deliveries to one subject.
type reader struct {
	tracking.Tracker
	to   string
	tag  int
	sent uint64 // number of deliveries
	gone bool   // Collect has seen the failure of the tracker

	request *request // that has got the newest delivery; nil for a push consumer
}

// span is a run of deliveries of consecutive messages to one reader.
type span struct {
	reader *reader
	offset uint64 // number of the reader's earlier deliveries
	first  store.Seq
	count  uint64
	before store.Seq // the consumer's position in the stream before these deliveries
	// delivery is the sequence of the first delivery, or 0 if the messages were pending before.
	delivery store.DeliverySeq
	time     int64
}

// reached returns how many messages of s have reached a subscriber.
func (s *span) reached() uint64 { return min(max(s.reader.Count(), s.offset)-s.offset, s.count) }

// open returns the spans that are not collected. t may be nil.
func (t *transit) open() []span {
	if t == nil {
		return nil
	}
	return t.spans[t.head:]
}

// readerFor returns the reader for a delivery, or nil if t is nil. r is nil for a push consumer.
func (t *transit) readerFor(to string, tag int, r *request) *reader {
	if t == nil {
		return nil
	}
	switch {
	case r != nil && r.reader != nil && !r.reader.gone && r.reader.Sender == &t.sender:
		t.last = r.reader
	case t.last == nil || t.last.gone || t.last.to != to || t.last.tag != tag:
		t.last = &reader{Sender: &t.sender, to: to, tag: tag}
	}
	if r != nil {
		r.reader = t.last
		t.last.request = r
	}
	if t.awaitsResults() {
		t.sender.Watch()
	}
	t.sender.SetStrict(t.losesSkipped())
	t.sender.RequestReports(t.needsReports())
	return t.last
}

// losesSkipped reports whether the stream can remove a message that has counted as delivered, although no reader has seen it. t may be nil.
func (t *transit) losesSkipped() bool {
	return t != nil && (t.cfg.Ack != AckExplicit || t.cfg.MaxDeliver > 0) && t.results.RemovesSettled()
}

// openTransit returns c.transit, which it creates if necessary. The result is nil if the port reports no results.
func (c *Consumer) openTransit() *transit {
	if c.transit == nil {
		c.transit = newTransit(&c.environment, &c.pending)
	}
	return c.transit
}

func newTransit(e *environment, pending *pendingSet) *transit {
	if port, ok := e.port.(TrackingPort); ok {
		if wake := port.Waker(); wake != nil {
			return &transit{environment: e, pending: pending, results: port, sender: tracking.Sender{Wake: wake}}
		}
	}
	return nil
}

// tracker returns the tracker for the port. r may be nil.
func (r *reader) tracker() *tracking.Tracker {
	if r == nil {
		return nil
	}
	return &r.Tracker
}

// awaitsResults reports whether a successful delivery has an effect that must not wait for the consumer's next event.
func (t *transit) awaitsResults() bool {
	return t.cfg.Ack == AckNone && (t.pending.count > 0 || t.results.RemovesSettled())
}

// track records a delivery to a result of readerFor. Every delivery passes here. delivery and before are as in span. Without a reader, the
// delivery has arrived at once.
func (t *transit) track(r *reader, seq, before store.Seq, delivery store.DeliverySeq, now int64) (arrived bool) {
	if r == nil {
		return true
	}
	r.sent++
	if n := len(t.spans); n > t.head {
		s := &t.spans[n-1]
		if s.reader == r && s.time == now && s.first+store.Seq(s.count) == seq && s.delivery != 0 && delivery != 0 {
			s.count++
			return false
		}
	}
	if len(t.spans) == cap(t.spans) && t.head >= len(t.spans)/2 {
		t.spans = slices.Delete(t.spans, 0, t.head)
		t.head = 0
	}
	t.spans = append(t.spans, span{reader: r, offset: r.sent - 1, first: seq, count: 1, before: before, delivery: delivery, time: now})
	return false
}

// AppendTags appends those tags of the deliveries that may still be on their way which dst lacks.
func (c *Consumer) AppendTags(dst []int) []int {
	t := c.transit
	if t == nil || t.last == nil {
		return dst
	}
	add := func(tag int) {
		if !slices.Contains(dst, tag) {
			dst = append(dst, tag)
		}
	}
	add(t.last.tag) // a loop reports a result before it passes the message to the subscriber's loop
	for _, s := range t.open() {
		add(s.reader.tag)
	}
	return dst
}

// Collect handles the results of deliveries. Call it before Run and Tick. If it returns true, call Commit afterwards.
func (c *Consumer) Collect(now int64) (changed bool) {
	t := c.transit
	if t == nil {
		return false
	}
	changed = c.cfg.Ack == AckNone && c.pending.count > 0
	if t.sender.TakeFailure() {
		c.takeBackFailed(now)
		changed = true
	}
	if len(t.open()) > 0 && c.transit.awaitsResults() {
		t.sender.Watch()
	}
	for ; t.head < len(t.spans); t.head++ {
		s := &t.spans[t.head]
		if s.reached() < s.count {
			return changed
		}
		c.spanArrived(s, s.count)
		s.reader = nil
	}
	t.spans = t.spans[:0]
	t.head = 0
	return changed
}

// collectArrived handles all deliveries that have reached a subscriber, even those that Collect leaves behind an incomplete span.
func (c *Consumer) collectArrived() {
	open := c.transit.open()
	for i := range open {
		s := &open[i]
		n := s.reached()
		if n == 0 {
			continue
		}
		c.spanArrived(s, n)
		s.first += store.Seq(n)
		s.offset += n
		s.count -= n
		if s.delivery != 0 {
			s.delivery += store.DeliverySeq(n)
			s.before = max(s.before, s.first-1)
		}
	}
}

// spanArrived handles the first n messages of s, which have reached a subscriber.
func (c *Consumer) spanArrived(s *span, n uint64) {
	if n == 0 {
		return
	}
	c.transit.refusals = 0
	if c.pending.count > 0 {
		c.pending.noteRecipient(s, n)
		from, to := s.reader.Copied()
		for i := max(from, s.offset); i < min(to, s.offset+n); i++ {
			c.pending.noteCopies(s.first + store.Seq(i-s.offset))
		}
	}
	confirmed := c.transit.awaitReports(s, n)
	if c.cfg.Ack == AckNone {
		n = confirmed
	}
	if s.delivery == 0 || c.transit.awaitsResults() {
		for i := range store.Seq(n) {
			c.arrived(s.first + i)
		}
	}
}

// arrived handles a message that has reached a subscriber. That settles it for a consumer without acknowledgements.
func (c *Consumer) arrived(seq store.Seq) {
	if c.cfg.Ack != AckNone {
		delete(c.pending.resent, seq)
	} else if p, ok := c.state.Pending(seq); ok {
		c.settle(p)
	} else {
		c.port.Settled(seq)
	}
}

// OutputDropped reports that deliveries in transit may never get a result, because the log has failed. They count as lost on the
// network, but settle no message.
func (c *Consumer) OutputDropped() {
	c.transit = nil
	clear(c.pending.resent)
}

// firstSpan returns the span with the first delivery of a message, or nil. The consumer must deliver in the order of the stream.
func (t *transit) firstSpan(seq store.Seq) *span {
	open := t.open()
	after := sort.Search(len(open), func(i int) bool { return open[i].before >= seq })
	if after == 0 {
		return nil
	}
	if s := &open[after-1]; s.first <= seq && uint64(seq-s.first) < s.count {
		return s
	}
	return nil
}

// carries reports whether the first delivery of a message has not reached a subscriber so far. See firstSpan.
func (t *transit) carries(seq store.Seq) bool {
	s := t.firstSpan(seq)
	return s != nil && uint64(seq-s.first) >= s.reached()
}

// needs is carries for the retention of a stream. Collect follows when the delivery succeeds, even if the stream has only
// just got such a retention.
func (t *transit) needs(seq store.Seq) bool {
	if t.carries(seq) {
		t.sender.Watch()
	}
	return t.carries(seq) || t.mayAwaitReport(seq) || t.remote(seq) != nil
}

// mayAwaitReport reports whether the first delivery of a message is not collected, and its reader is behind a link.
func (t *transit) mayAwaitReport(seq store.Seq) bool {
	s := t.firstSpan(seq)
	if s == nil {
		return false
	}
	_, reported := s.reader.Reported()
	return reported
}

// mayCarry reports whether the newest delivery of a pending message may be in transit.
func (t *transit) mayCarry(p *store.PendingMessage) bool {
	open := t.open()
	return len(open) > 0 && open[0].time <= p.Time
}

// newest returns the last span that has not arrived completely, or nil.
func (t *transit) newest() *span {
	open := t.open()
	for i := len(open) - 1; i >= 0; i-- {
		if s := &open[i]; s.reached() < s.count {
			return s
		}
	}
	return nil
}

// awaitsDepartedReader reports whether the newest delivery in transit is for a reader that has left. The consumer then
// waits for the result, because otherwise the reader's successor would get later messages first. While that reader is still
// there, any other reader runs concurrently with it, and the two have no common order.
func (t *transit) awaitsDepartedReader() bool {
	for {
		s := t.newest()
		if s == nil {
			return false
		}
		if s.reader.Failed() {
			return true
		}
		if s.reader.to == t.cfg.DeliverSubject || t.port.Listening(s.reader.to) {
			return false
		}
		t.sender.Watch()
		if s.reached() < s.count {
			return true
		}
	}
}
