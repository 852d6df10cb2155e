package origin

import (
	"bytes"
	"strconv"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/bookmark"
)

// A Message is a message from the origin's consumer. Its bytes are borrowed.
type Message struct {
	Subject, Reply, Header, Payload []byte
}

// Received handles a message on the subject on which the link listens.
func (l *Link) Received(m *Message, now int64) {
	switch l.stage {
	case resting: // a sign of life from the consumer that is to be reset
		if l.fails > 0 {
			l.Retry(now)
		}
		return
	case following:
	default:
		return
	}
	if len(m.Payload) == 0 && bytes.HasPrefix(m.Header, []byte("NATS/1.0 100 ")) {
		l.heard = now
		l.control(m, now)
		return
	}
	ack, ok := api.ParseAck(m.Reply)
	if !ok || string(ack.Consumer) != l.consumer || ack.Deliveries > 1 {
		return // from the previous consumer
	}
	l.heard = now
	next := ack.ConsumerSeq == l.delivered+1
	if l.suspectsRewind(&ack) {
		l.again(now)
		return
	}
	if ack.StreamSeq <= l.seq {
		if next && ack.StreamSeq > l.counted {
			l.delivered, l.counted = ack.ConsumerSeq, ack.StreamSeq
		}
		return
	}
	if !next && !(l.o.Mirror && ack.StreamSeq == l.seq+1) {
		l.interrupted(now) // a message is missing
		return
	}
	if l.o.Port.Copy(l.copyOf(m, &ack)) == Refused {
		l.again(now)
		return
	}
	l.seq, l.delivered, l.counted = ack.StreamSeq, ack.ConsumerSeq, ack.StreamSeq
	l.bookmark = bookmark.Bookmark{Seq: ack.StreamSeq, Time: max(ack.Time, 0)}
	l.lag = max(ack.Pending, 1) - 1
	l.unstalled()
}

// copyOf returns the copy to store. It leaves out headers such as a message id,
// because the origin has acted on them already.
func (l *Link) copyOf(m *Message, ack *api.Ack) *Copy {
	c := &Copy{Subject: m.Subject, Header: m.Header, Payload: m.Payload, Seq: ack.StreamSeq, Time: ack.Time}
	if len(m.Header) > 0 && (bytes.Contains(m.Header, []byte("Nats-Expected-")) || bytes.Contains(m.Header, []byte("Nats-Batch-"))) {
		l.buffer.plain = append(l.buffer.plain[:0], m.Header...)
		c.Header = codec.HeaderDeletePrefix(codec.HeaderDeletePrefix(l.buffer.plain, "Nats-Expected-"), "Nats-Batch-")
	}
	if !l.o.Mirror {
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
			l.o.Port.Send(string(m.Reply), l.progress())
		}
		return
	}
	last, err := strconv.ParseUint(string(codec.HeaderGet(m.Header, "Nats-Last-Consumer")), 10, 64)
	if err == nil && last > 0 && last != l.delivered {
		l.interrupted(now)
		return
	}
	stalled := codec.HeaderGet(m.Header, "Nats-Consumer-Stalled")
	if !isFlowControl(stalled) {
		l.unstalled()
		return
	}
	if l.stalled != string(stalled) {
		l.stalled, l.stalls = string(stalled), 0
	}
	const enough = 3 // from then on the answers do not seem to arrive
	if l.stalls++; l.stalls == enough {
		l.problem = api.ErrConsumerSourceStalled.Err()
	}
	l.o.Port.Send(l.stalled, nil)
}

// isFlowControl reports whether subject is a flow control subject. Other subjects must
// not be answered, because anybody who may publish to the link can name one.
func isFlowControl(subject []byte) bool {
	return bytes.HasPrefix(subject, []byte(api.FlowControlPrefix))
}

// unstalled records that the consumer delivers again.
func (l *Link) unstalled() {
	if l.stalled == "" {
		return
	}
	l.stalled, l.stalls = "", 0
	if l.problem != nil && l.problem.Code == api.ErrConsumerSourceStalled {
		l.problem = nil
	}
}

// progress returns the header that tells the consumer how far the link is. For consumers
// that need acknowledgements, this header is the acknowledgement.
func (l *Link) progress() []byte {
	h := codec.AppendHeaderStart(nil)
	h = codec.AppendHeaderLine(h, "Nats-Last-Consumer", strconv.FormatUint(l.delivered, 10))
	h = codec.AppendHeaderLine(h, "Nats-Last-Stream", strconv.FormatUint(l.seq, 10))
	return codec.AppendHeaderEnd(h)
}
