package delivery

import (
	"bytes"

	"peregrine/account"
	"peregrine/internal/seams/peers"
)

// A message reaches a stream of a cluster in exactly one of two ways, and the server at which it enters the cluster chooses. If a
// capture of the stream matches there, that capture takes the message. Otherwise the subscription of the leader does, on whichever server.
// Both kinds of subscriptions have the stream's tag as their SID. A route names the tag with each message that is meant for the leader.
// docs/decisions/0039-numbered-publishes.md has the reasons.

// StreamRole is the role of a subscription in that choice.
type StreamRole uint8

// The roles. Other subscriptions have the zero value.
const (
	StreamLeader StreamRole = 1 + iota
	StreamCapture
)

// CaptureQueue is passed as the queue group when a Ledger is notified of a capture. For a leader's subscription, the tag is passed.
const CaptureQueue = markPrefix + "capture"

// ListenForStream is Listen for a subscription with a role, or Follow if imports is set.
func ListenForStream(acc *Account, subject, tag string, role StreamRole, imports bool, r Receiver) (*Listener, error) {
	l := &Listener{acc: acc}
	l.sub.Role = role
	l.sub.SID = tag
	if err := l.open(subject, "", r); err != nil {
		return nil, err
	}
	if imports {
		l.follow()
	}
	return l, nil
}

// ledgerQueue returns the queue group for the calls of a Ledger.
func (sub *Subscription) ledgerQueue() string {
	switch sub.Role {
	case StreamLeader:
		return sub.SID
	case StreamCapture:
		return CaptureQueue
	}
	return sub.Queue
}

// overRoute reports whether another server of this cluster has chosen the receivers of the message.
func (m *Message) overRoute() bool {
	return m.From != nil && m.From.Owner != nil && m.From.Kind == account.Routes && !m.StartsNewPath()
}

// entersHere reports whether no other server of this cluster gets the message from outside. A hub sends to each server with interest.
func (m *Message) entersHere() bool {
	if m.From == nil || m.From.Owner == nil || m.StartsNewPath() {
		return true
	}
	return m.From.Kind != account.Routes && !m.From.Owner.LeadsToHub()
}

// capturable reports whether a capture would take the message.
func (m *Message) capturable(sub *Subscription) bool {
	return m.entersHere() && !m.TraceOnly() && peers.Capturable(sub.SID, m.Payload[max(m.HeaderLen, 0):])
}

// bypasses reports whether the message takes another path into the stream of a subscription with a role.
func (m *Message) bypasses(sub *Subscription) bool {
	switch {
	case m.among == nil: // an import has chosen the subscription
		return false
	case m.overRoute():
		n := m.From.Neighbour
		return sub.Role == StreamCapture || sub.Remote || (n != nil && n.StreamTags && !m.From.Dispatcher.named.Has(sub.SID))
	case !m.capturable(sub) || m.reachesSuccessor(sub):
		return sub.Role == StreamCapture
	}
	for _, other := range m.among.Plain {
		// While the subjects of a stream change, an old and a new capture may match. The first one counts.
		if other.Role == StreamCapture && other.SID == sub.SID && (sub.Role == StreamLeader || other.source() == sub.source()) {
			return other != sub
		}
	}
	return false
}

// reachesSuccessor reports whether the stream was deleted and created again, and the new leader's interest has arrived before that news.
// The old capture would refuse a message that the new stream stores.
func (m *Message) reachesSuccessor(sub *Subscription) bool {
	for _, other := range m.among.Plain {
		if other.Role == StreamLeader && other.SID != sub.SID && peers.Supersedes(other.SID, sub.SID) {
			return true
		}
	}
	return false
}

// source returns the stream import behind a subscription, or nil.
func (sub *Subscription) source() *account.StreamImport {
	if s, ok := sub.Via.(*shadow); ok {
		return s.source.im
	}
	return nil
}

var apiPrefix = []byte("$JS.API.")

// sequence marks a request with the position of the captured messages that it has to follow.
func (d *Dispatcher) sequence(s *sequencing, acc *Account, m *Message) {
	if len(m.Reply) == 0 || m.marking != nil || !bytes.HasPrefix(m.Subject, apiPrefix) || !m.entersHere() {
		return
	}
	if p := s.Position(d.Index, acc.Name, m.Subject); p.Number != 0 {
		m.marking = s.newMarking(d, p)
	}
}

// After returns the position of the captured messages that a request has to follow.
func (m *Message) After() peers.Position {
	if m.marking == nil {
		return peers.Position{}
	}
	return m.marking.after
}

// NoStatus reports whether the publisher is a client that has not asked for "no responders".
func (m *Message) NoStatus() bool { return m.noStatus }
