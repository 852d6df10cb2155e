package link

import (
	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/loop"
)

// HasPrefix reports whether a subject begins with prefix. It does not allocate.
func HasPrefix(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && string(b[:len(prefix)]) == prefix
}

// ReplySubjects are the subjects of answers that cross clusters. Hubs with gateways ask their leaf nodes for them.
const ReplySubjects = "_GR_.>"

// SendBack implements delivery.SendBack.
func (s *Registry) SendBack(d *delivery.Dispatcher, acc *delivery.Account, m *delivery.Message, subject []byte) (sent bool) {
	for _, l := range TableOf(acc).Audience() {
		if l.dialect.CarriesReplies(l) {
			env := l.Envelope(acc)
			sent = d.ForwardAway(l.To(d), acc, m, subject, nil, &env) || sent
		}
	}
	if g := s.Supercluster(); g != nil {
		sent = g.SendBack(d, acc, m, subject) || sent
	}
	return sent
}

// TakeReply handles a reply whose subject names the cluster and the server that it belongs to. It returns
// false for other messages. Links use it as their OnMessage.
func (s *Registry) TakeReply(l *Link, acc *delivery.Account, f *codec.LinkFrame, sh *loop.Shared) bool {
	g := s.Supercluster()
	if g == nil || !HasPrefix(f.Subject, "_GR_.") {
		return false
	}
	g.RouteReply(l, acc, f, sh)
	return true
}
