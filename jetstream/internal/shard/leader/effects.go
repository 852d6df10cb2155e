package leader

import (
	"bytes"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
)

// Output keeps its order only within one loop. docs/decisions/0038-order-of-output.md names the loop for each kind of message.

// sendEffects publishes the messages that result from an operation of the rules.
func (s *Stream) sendEffects() {
	e := &s.set.effects
	if len(e.Publishes)+len(e.Abandoned)+e.NumSuppressed+len(e.Refused) == 0 {
		return
	}
	of := s.handle
	for _, p := range e.Publishes {
		m := port.Outgoing{Namespace: of.Account.Namespace, To: p.Subject, Header: p.Header, Payload: p.Payload}
		if republished := len(p.Header) > 0; republished {
			m.Sender = republisher(s)
		}
		s.out.Add(s.loop, &m)
	}
	for _, b := range e.Abandoned {
		s.adviseAbandoned(b)
	}
	for range e.NumSuppressed {
		if s.env.Drops.Count(of.Account.Name, of.Name, s.set.Now()) {
			s.env.Log.Warnf("Stream '%s > %s' suppressing republish with invalid subject %q", of.Account.Name, of.Name, e.Suppressed)
		}
	}
	for _, err := range e.Refused {
		s.env.Dropped(of.Account.Name, of.Name, err.Description)
	}
	e.Reset()
}

// ackLoop chooses the loop for the ack of a publish, given the loop on which the publish arrived. The ack must
// follow the effects of its message: the republished copy, and the earlier acks of a fast batch.
func ackLoop(s *Stream, arrived int, reply []byte) int {
	if s.rules.Config().Republish != nil || bytes.HasSuffix(reply, []byte(".$FI")) {
		return s.loop
	}
	return arrived
}

// tellSubscriber sends a status to the subscriber of a push consumer, in order with the deliveries.
func tellSubscriber(c *Consumer, header []byte) {
	s := c.stream
	to := c.config.DeliverSubject
	s.out.Add(s.env.LoopOf(to), &port.Outgoing{Namespace: s.handle.Account.Namespace, To: []byte(to), Header: header})
}

// RefusesSilently reports whether a message with this reply subject would be refused without any publisher being notified.
func RefusesSilently(cfg *api.StreamConfig, reply []byte) bool {
	return len(reply) == 0 || cfg.NoAck || bytes.HasPrefix(reply, []byte(api.AckPrefix))
}
