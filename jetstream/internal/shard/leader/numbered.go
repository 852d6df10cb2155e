package leader

import (
	"bytes"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/transport/wire"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
)

// The entry server acknowledges a numbered message to its publisher. So these functions return the acks, and send none.

// PublishNumbered is Stream.Publish for a numbered message.
func PublishNumbered(s *Stream, in *wire.Message) wire.Result {
	m := stream.Message{Subject: in.Subject, Reply: in.Reply, Header: in.Header, Payload: in.Payload, FromClient: in.Is(wire.FromClient)}
	if in.Is(wire.Traced) {
		m.Decision = new(stream.Decision)
	}
	ack, form := s.rules.Publish(&m, s.set.now, &s.set.effects)
	noteDecision(s, &m, &ack)
	r := wire.Result{Outcome: wire.Done, Seq: ack.Seq}
	details := func() *wire.Details {
		if r.Details == nil {
			r.Details = new(wire.Details)
		}
		return r.Details
	}
	switch {
	case ack.Error != nil && ack.Seq != 0 && form == stream.NoAck: // the store failed after accepting the message
		r = wire.Result{Outcome: wire.Unknown}
	case ack.Error != nil:
		r = wire.Result{Outcome: wire.Refused}
		if in.Is(wire.Explained) {
			details().Reason = RefusalReason(s, &m, ack.Error)
		}
	case ack.Seq == 0 && s.rules.Batches().IsOpen(m.Header):
		r.Outcome = wire.Buffered
	}
	switch {
	case form == stream.NoAck || len(in.Reply) == 0:
	case form == stream.EmptyAck:
		r.Answer = wire.BodyAnswer
	case ack == api.PubAck{Seq: ack.Seq}:
		r.Answer = wire.PlainAck
	default:
		r.Answer = wire.BodyAnswer
		details().Body = s.appendAck(nil, &ack)
	}
	if form != stream.NoAck && len(in.Reply) > 0 {
		s.out.CountCaller()
	}
	if in.Is(wire.Traced) {
		traced := describeDecision(&m, &ack)
		d := details()
		d.Subject = traced.Subject
		d.Nobody = traced.Nobody
		d.TraceError = traced.Error
	}
	if e := &s.set.effects; len(e.Publishes) > 0 {
		e.Publishes = slices.DeleteFunc(e.Publishes, func(p stream.Outgoing) bool {
			acksFastBatch := len(p.Header) == 0
			if acksFastBatch {
				details().Earlier = append(details().Earlier, bytes.Clone(p.Payload))
			}
			return acksFastBatch
		})
	}
	s.afterChange()
	return r
}

// Rebuffer repeats a former leader's decision about a message of an atomic batch: it was staged, or it has ended its batch.
func Rebuffer(s *Stream, in *wire.Message, buffered bool) {
	if len(in.Header) > 0 && !in.Is(wire.ForConsumer) {
		s.rules.Rebuffer(&stream.Message{Subject: in.Subject, Header: in.Header, Payload: in.Payload}, buffered, s.set.now)
		s.afterChange()
	}
}

// byResult is passed instead of a loop index for an acknowledgement that a wire.Result confirms.
const byResult = -1

// SettleNumbered passes a numbered acknowledgement, or a flow control response, to its consumer.
func SettleNumbered(s *Stream, m *wire.Message) wire.Result {
	absent := wire.Result{Outcome: wire.Unserved, Answer: wire.NoResponders}
	ack, isAck := api.ParseAck(m.Subject)
	if !isAck {
		name := m.Subject[:max(bytes.LastIndexByte(m.Subject, '.'), 0)]
		ack.Consumer = name[bytes.LastIndexByte(name, '.')+1:]
	}
	c := s.consumers[string(ack.Consumer)]
	switch {
	case c == nil || c.gone:
		return absent
	case !isAck:
		c.FlowControl(string(m.Subject), m.Header)
		return wire.Result{Outcome: wire.Done}
	case !c.handle.Takes(m.Payload) || bytes.HasPrefix(m.Payload, []byte("+NXT")): // a request for messages travels over the routes
		return absent
	case m.Is(wire.FromLeaf) && s.env.ScopesAcks() && ack.IsShort(m.Subject): // it is for a consumer of another domain
		return absent
	}
	reply := ""
	if len(m.Reply) > 0 {
		reply = "_"
	}
	c.confirmed = false
	acked := Acked{StreamSeq: ack.StreamSeq, ConsumerSeq: ack.ConsumerSeq, Deliveries: ack.Deliveries, Time: ack.Time}
	c.Ack(acked, reply, byResult, m.Payload)
	if c.confirmed {
		s.out.CountCaller()
		return wire.Result{Outcome: wire.Done, Answer: wire.BodyAnswer}
	}
	return wire.Result{Outcome: wire.Done}
}

// RefusalReason returns the reason for the receipt of a refused message. Unlike the error, it distinguishes a full stream from one
// that is too small for the message.
func RefusalReason(s *Stream, m *stream.Message, err *api.Error) string {
	size := s.journal.Messages().SizeOf(&store.Message{Subject: m.Subject, Header: m.Header, Payload: m.Payload})
	if err.Description == store.ErrMaxBytes.Error() && size > uint64(s.rules.Config().MaxBytes) {
		return api.ErrStreamMessageExceedsMaximum.Err().Description
	}
	return err.Description
}
