package server

import (
	"peregrine/internal/delivery"
	"peregrine/jetstream"
)

// The methods in this file let JetStream capture the messages for the streams of its cluster. port.CaptureNamespace describes them.

func (p *namespace) Capture(pattern, tag string, r jetstream.Receiver) (func(), error) {
	return p.joinAs(delivery.StreamCapture, pattern, tag, r)
}

func (p *namespace) JoinAsLeader(pattern, tag string, r jetstream.Receiver) (func(), error) {
	return p.joinAs(delivery.StreamLeader, pattern, tag, r)
}

func (p *namespace) joinAs(role delivery.StreamRole, pattern, tag string, r jetstream.Receiver) (func(), error) {
	asked := serves(pattern)
	l, err := delivery.ListenForStream(p.acc, pattern, tag, role, !asked, &streamReceiver{p.j, r, asked})
	if err != nil {
		return nil, err
	}
	p.j.order.subscribed(p.j.srv.hub, p.acc)
	return l.Close, nil
}

func (p *namespace) FlushRoutes(server string, done func()) {
	s := p.j.srv
	s.links.FlushServer(s.routes.Load(), p.acc.Name, server, done)
}

func (p *namespace) PingRoute(server string, done func()) {
	p.j.srv.links.PingServer(p.acc, server, done)
}

func (p *namespace) InterestVersion() uint64 { return p.j.srv.links.InterestVersion(p.acc) }

// HasPattern is Subscribed, except that silent servers count.
func (p *namespace) HasPattern(pattern string) bool { return p.acc.Interest.HasSubject(pattern) }

func (p *namespace) HasUncapturedLinks() bool { return p.j.srv.links.FeedsLeaders(p.acc.Name) }

func (p *namespace) RoutesExport(subject []byte) bool {
	s := p.j.srv
	return s.links.RoutesPermit(s.routes.Load(), subject, true)
}

func (p *namespace) RoutesImport(subject []byte) bool {
	s := p.j.srv
	return s.links.RoutesPermit(s.routes.Load(), subject, false)
}

// Pause stops the reading of the publisher until resume.
func (c *streamClient) Pause() (resume func()) {
	o := (*delivery.Origin)(c)
	o.Hold()
	return func() { o.Dispatcher.Loop.Post(o.Release) }
}

// HasLiteral reports whether anybody subscribes to a subject without a wildcard.
func (p *namespace) HasLiteral(subject string) bool { return p.acc.Interest.HasSubject(subject) }
