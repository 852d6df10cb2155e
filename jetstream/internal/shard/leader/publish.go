package leader

import (
	"fmt"
	"time"

	"peregrine/codec"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/stream"
)

// Publish stores a message and acknowledges it to its publisher, which is on loop. m is borrowed. traced, if not
// nil, receives the decision when the ack leaves. The result has a sequence if the stream has the message.
func (s *Stream) Publish(m *stream.Message, loop int, traced func(port.Traced)) api.PubAck {
	reply := m.Reply
	if traced != nil {
		m.Decision = new(stream.Decision)
	}
	ack, form := s.rules.Publish(m, s.set.now, &s.set.effects)
	noteDecision(s, m, &ack)
	if traced != nil {
		decision := describeDecision(m, &ack)
		s.out.Then(func() { traced(decision) })
	}
	s.sendEffects() // republished messages leave before the ack
	if len(reply) > 0 && form != stream.NoAck {
		body := s.set.scratch.Take()
		if form == stream.FullAck {
			body = s.appendAck(body, &ack)
		}
		s.out.Answer(ackLoop(s, loop, reply), s.handle.Account.Namespace, reply, body)
		s.set.scratch.Return(body)
	}
	s.afterChange()
	return ack
}

// noteDecision logs a refusal. A stored message ends the refusal that surveys show.
func noteDecision(s *Stream, m *stream.Message, ack *api.PubAck) {
	if ack.Error != nil {
		s.logRefused(ack.Error)
		if !m.Trial {
			s.noteRefusal(ack.Error)
		}
		if !m.Trial && RefusesSilently(s.rules.Config(), m.Reply) {
			s.env.Dropped(s.handle.Account.Name, s.handle.Name, ack.Error.Description)
		}
	} else if s.refusal != nil && ack.Seq != 0 && !ack.Duplicate && !m.Trial {
		s.refusal.reason = ""
	}
}

// EndPublishes must be called after a sequence of Publish calls, within the same task.
func (s *Stream) EndPublishes() {
	s.rules.Batches().Save()
	s.rules.IDs().SaveDue()
}

// ResumeBatches tells the publishers of open fast batches which of their messages a new leader has.
func (s *Stream) ResumeBatches() {
	s.rules.Batches().Resume(&s.set.effects)
	s.rules.Batches().Save()
	s.afterChange()
}

func (s *Stream) appendAck(dst []byte, ack *api.PubAck) []byte {
	if ack.Error != nil {
		ack.Stream, ack.Domain = s.handle.Name, s.env.Domain
		return api.AppendPubAck(dst, ack)
	}
	if s.ackHead == "" {
		s.ackHead = api.PubAckHead(s.handle.Name, s.env.Domain)
	}
	return ack.AppendAfter(append(dst, s.ackHead...))
}

// Light reports whether Publish of m uses only memory and takes little time, and needs no EndPublishes.
func (s *Stream) Light(m *stream.Message) bool {
	return s.offset == s.set.offset && s.rules.Light(m)
}

// refusedEvery is the time between two log lines about messages that one stream refuses.
const refusedEvery = time.Second

// replicatedJournal is a Journal whose messages need room on other servers, too.
type replicatedJournal interface {
	// PeersLackRoom reports whether Admit fails only because of these servers.
	PeersLackRoom() bool
}

// logRefused logs that a message did not fit into its account or into the server. The texts are those
// of nats-server, because operators search for them.
func (s *Stream) logRefused(err *api.Error) {
	code := err.Code
	if (code != api.ErrAccountResourcesExceeded && code != api.ErrInsufficientResources && code != api.ErrNoLimits) || s.set.now < s.quiet {
		return
	}
	if code == api.ErrInsufficientResources && err.Description != code.Err().Description { // the server without memory logs that
		return
	}
	s.quiet = s.set.now + int64(refusedEvery)
	kind := "file"
	if s.inMemory() {
		kind = "memory"
	}
	if j, ok := s.journal.(replicatedJournal); ok && code == api.ErrInsufficientResources && j.PeersLackRoom() {
		s.env.Log.Warnf("JetStream stream '%s > %s' refuses messages: too many of its other servers are full (see docs/operations.md#disk-full)",
			s.handle.Account.Name, s.handle.Name)
		return
	}
	if code == api.ErrInsufficientResources {
		s.env.Log.Errorf("JetStream %s resource limits exceeded for server", kind)
		return
	}
	s.env.Log.Warnf("JetStream %s resource limits exceeded for account: %q", kind, s.handle.Account.Name)
}

// describeDecision describes the outcome for a published message for its trace.
func describeDecision(m *stream.Message, ack *api.PubAck) port.Traced {
	if ack.Error != nil || ack.Duplicate {
		return port.Traced{Error: traceError(m.Header, ack)}
	}
	return port.Traced{Subject: m.Decision.Subject, Nobody: m.Decision.Nobody}
}

// traceError returns the reason why a message was refused, in the words of nats-server.
func traceError(header []byte, ack *api.PubAck) string {
	value := func(key string) string { return string(codec.HeaderGet(header, key)) }
	if ack.Duplicate {
		return "msgid is duplicate"
	}
	switch err := ack.Error; err.Code {
	case api.ErrStreamWrongLastSequence:
		what, last := "last sequence", ""
		_, _ = fmt.Sscanf(err.Description, "wrong last sequence: %s", &last)
		want := value("Nats-Expected-Last-Sequence")
		if subject := value("Nats-Expected-Last-Subject-Sequence"); subject != "" && want == "" {
			what, want = "last sequence by subject", subject
		}
		return fmt.Sprintf("%s mismatch: %s vs %s", what, want, last)
	case api.ErrStreamWrongLastMsgID:
		last := ""
		_, _ = fmt.Sscanf(err.Description, "wrong last msg ID: %s", &last)
		return fmt.Sprintf("last msgid mismatch: %q vs %q", value("Nats-Expected-Last-Msg-Id"), last)
	case api.ErrStreamMessageExceedsMaximum:
		return "maximum payload exceeded"
	case api.ErrStreamNotMatch, api.ErrStreamRollupFailed, api.ErrStreamStoreFailed:
		return err.Description
	default:
		return err.Error()
	}
}
