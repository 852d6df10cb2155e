package origin

import (
	"bytes"
	"strconv"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/bookmark"
	"peregrine/jetstream/internal/state/progress"
)

// A Message is a message from the origin's consumer. Its bytes are borrowed.
type Message struct {
	Subject, Reply, Header, Payload []byte
}

func (m *Message) isControl() bool {
	return len(m.Payload) == 0 && bytes.HasPrefix(m.Header, []byte("NATS/1.0 100 "))
}

// Received handles a message on the subject on which the link listens.
func (l *Link) Received(m *Message, now int64) {
	if l.stage == resting || l.stage == asking {
		l.resume(m, now)
	}
	if l.stage == following && !l.follow(m, now) {
		l.refused(now)
	}
	if l.stage == holding {
		l.hold(m, now)
	}
}

// resume follows a consumer again that was silent, if m shows that nothing is missing. The answer to the request for another
// consumer then does not count. The origin refuses that request for a durable consumer, and any other one ends unused.
func (l *Link) resume(m *Message, now int64) {
	ack, ok := api.ParseAck(m.Reply)
	own := l.consumer != "" && (m.isControl() || (ok && string(ack.Consumer) == l.consumer))
	if own && (!ok || ack.ConsumerSeq == l.delivered+1) {
		l.stage = following
		l.open = false
		l.fails = 0
		l.window.size = l.window.inUse
		l.setProblem(nil, now)
		return
	}
	if own { // an origin moves a durable consumer only if nobody listens
		l.o.Port.Listen("")
		l.consumer = ""
	}
	if l.fails > 0 { // a sign of life
		l.Retry(now)
	}
}

// follow handles a message of the consumer. It returns false if the stream has refused the copy.
func (l *Link) follow(m *Message, now int64) bool {
	if m.isControl() {
		l.heard = now
		l.control(m, now)
		return true
	}
	ack, ok := api.ParseAck(m.Reply)
	if !ok || string(ack.Consumer) != l.consumer || ack.Deliveries > 1 {
		return true // from the previous consumer
	}
	l.heard = now
	next := ack.ConsumerSeq == l.delivered+1
	switch {
	case l.suspectsRewind(&ack):
		l.again(now)
	case ack.StreamSeq <= l.seq:
		if next && ack.StreamSeq > l.counted {
			l.delivered, l.counted = ack.ConsumerSeq, ack.StreamSeq
			l.window.delivered(ack.Pending, now)
		}
	case !next && !(l.o.Mirror && ack.StreamSeq == l.seq+1):
		l.missed(now)
	case l.skipsEarly(&ack) || l.progress.Copied(m.Subject, ack.StreamSeq, ack.Time) || l.store(m, &ack):
		l.advance(&ack, now)
		l.window.delivered(ack.Pending, now)
	default:
		return false
	}
	return true
}

// isEarly reports whether a time of the origin lies before the configured start.
func (l *Link) isEarly(at int64) bool {
	start := progress.StartOf(l.o.Source).Time
	return start != 0 && at < start
}

// skipsEarly leaves out a message from before the configured start. Such a message arrives if the link has asked again by
// sequence, or if the origin ignores a start time in the future. The message of a durable consumer is copied anyway, because
// a work queue would remove it.
func (l *Link) skipsEarly(ack *api.Ack) bool {
	if !l.isEarly(ack.Time) || l.progress.Durable {
		return false
	}
	if l.o.Mirror {
		l.o.Port.Advance(ack.StreamSeq)
	}
	return true
}

// store reports whether the stream has the message now.
func (l *Link) store(m *Message, ack *api.Ack) bool {
	result := l.o.Port.Copy(l.copyOf(m, ack))
	l.copy = Copy{} // it refers to borrowed memory
	return result != Refused
}

// advance moves the position behind a delivery.
func (l *Link) advance(ack *api.Ack, now int64) {
	starts := ack.ConsumerSeq == 1 && l.isEarly(l.bookmark.Time) // the origin has skipped the messages before the start time
	if ack.StreamSeq > l.seq+1 && l.seq > 0 && len(l.progress.Filters) == 0 && !starts {
		l.progress.Miss(l.seq+1, ack.StreamSeq-1)
	}
	l.seq = ack.StreamSeq
	l.delivered = ack.ConsumerSeq
	l.counted = ack.StreamSeq
	if ack.StreamSeq >= l.bookmark.Seq || len(l.progress.Spans) == 0 { // else a span reaches further
		l.bookmark = bookmark.Bookmark{Seq: ack.StreamSeq, Time: max(ack.Time, 0)}
	}
	l.lag = max(ack.Pending, 1) - 1
	l.forgetMisses(now)
	l.unstalled(now)
	l.unblocked(now)
}

// copyOf returns the copy to store. It leaves out headers such as a message id,
// because the origin has acted on them already.
func (l *Link) copyOf(m *Message, ack *api.Ack) *Copy {
	c := &l.copy
	*c = Copy{Subject: m.Subject, Header: m.Header, Payload: m.Payload, Seq: ack.StreamSeq, Time: ack.Time}
	if len(m.Header) > 0 && (bytes.Contains(m.Header, []byte("Nats-Expected-")) || bytes.Contains(m.Header, []byte("Nats-Batch-"))) {
		l.buffer.plain = append(l.buffer.plain[:0], m.Header...)
		c.Header = codec.HeaderDeletePrefix(codec.HeaderDeletePrefix(l.buffer.plain, "Nats-Expected-"), "Nats-Batch-")
	}
	if !l.o.Mirror {
		c.Indirect = codec.HeaderGet(m.Header, api.HeaderStreamSource.String()) != nil
		l.buffer.value = l.appendHeader(l.buffer.value[:0], ack.StreamSeq, m.Subject)
		l.buffer.header = codec.AppendHeaderLast(l.buffer.header[:0], c.Header, api.HeaderStreamSource.String(), l.buffer.value)
		c.Header = l.buffer.header
	}
	for _, t := range l.transforms {
		if t.Matches(m.Subject) {
			l.buffer.subject = t.Apply(l.buffer.subject[:0], m.Subject, l.below)
			c.Subject = l.buffer.subject
			break
		}
	}
	return c
}

// below returns a random number below n for subject transforms.
func (l *Link) below(n uint32) uint32 { return uint32(l.o.Random() % uint64(n)) }

// control answers flow control requests. Heartbeats show whether a message is
// missing.
func (l *Link) control(m *Message, now int64) {
	if len(m.Reply) > 0 {
		if isFlowControl(m.Reply) {
			l.answerFlow(string(m.Reply), now)
		}
		return
	}
	last, err := strconv.ParseUint(string(codec.HeaderGet(m.Header, "Nats-Last-Consumer")), 10, 64)
	if err == nil && last > 0 && last != l.delivered {
		l.missed(now)
		return
	}
	l.unblocked(now)
	stalled := codec.HeaderGet(m.Header, "Nats-Consumer-Stalled")
	if !isFlowControl(stalled) {
		l.unstalled(now)
		if l.lag == 0 {
			l.patience = 0
		}
		return
	}
	if l.stalled != string(stalled) {
		l.stalled = string(stalled)
		l.stalls = 0
		l.stalledAt = now
	}
	const enough = 3 // from then on the answers do not seem to arrive
	if l.stalls++; l.stalls >= enough && now >= l.stalledAt+stallLeast {
		l.setProblem(api.ErrConsumerSourceStalled.Err(), now)
	}
	l.o.Port.Send(l.stalled, nil)
}

// isFlowControl reports whether subject is a flow control subject. Other subjects must
// not be answered, because anybody who may publish to the link can name one.
func isFlowControl(subject []byte) bool {
	return bytes.HasPrefix(subject, []byte(api.FlowControlPrefix))
}

// unstalled records that the consumer delivers again.
func (l *Link) unstalled(now int64) {
	if l.stalled == "" {
		return
	}
	l.stalled = ""
	l.stalls = 0
	if l.problem != nil && l.problem.Code == api.ErrConsumerSourceStalled {
		l.setProblem(nil, now)
	}
}

// acknowledgement returns the header that tells the consumer how far the link is. For consumers
// that need acknowledgements, this header is the acknowledgement.
func (l *Link) acknowledgement() []byte {
	seq := l.seq
	if l.window.size > 0 { // a reset may have moved the consumer back by more than its window
		seq = min(seq, l.counted)
	}
	h := codec.AppendHeaderStart(nil)
	h = codec.AppendHeaderLine(h, "Nats-Last-Consumer", strconv.FormatUint(l.delivered, 10))
	h = codec.AppendHeaderLine(h, "Nats-Last-Stream", strconv.FormatUint(seq, 10))
	return codec.AppendHeaderEnd(h)
}
