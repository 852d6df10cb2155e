package gateway

import (
	"slices"

	"peregrine/cluster/internal/dial"
	"peregrine/cluster/internal/link"
	"peregrine/loop"
)

// inquires reports whether this server has dialled the connection for a link.Inquiry.
func (t *dialect) inquires() bool { return t.dial != nil && t.dial.inquiry != nil }

// release forgets a connection that becomes no link.
func (t *dialect) release(l *link.Link) {
	l.Dispatcher.Loop.Cancel(&t.timer)
	t.g.conns.Remove(l)
}

// dialInquiry opens a second connection to the server of the link, or to another one.
func (t *dialect) dialInquiry(q *link.Inquiry) {
	d := *t.dial
	d.inquiry = q
	address := q.Address()
	var without []string
	if q.Elsewhere() {
		t.g.chooseOther(&d)
		address = d.address
		without = []string{d.at}
	}
	t.g.conns.Attempt(func() {
		c, _, err := t.g.registry.Dialer.Dial(t.g.conns.Life, address, dial.Timeout, without...)
		if err != nil {
			q.End()
			return
		}
		fd, peer, err := loop.Descriptor(c)
		if err != nil {
			q.End()
			return
		}
		t.g.adopt(fd, peer, &d)
	})
}

// chooseOther gives an attempt another URL of its cluster. A single URL stays, because its name may have further addresses.
func (g *Gateways) chooseOther(d *dialAttempt) {
	g.conns.Mu.Lock()
	defer g.conns.Mu.Unlock()
	n := g.mesh.neighbours[d.name]
	for _, address := range n.shuffled(g.mesh.rng) {
		if address != d.address && address != d.at {
			d.address = address
			d.host = g.registry.Dialer.CertificateName(address, n.hostOf(address))
			return
		}
	}
}

// Unlinked implements link.Supercluster.
func (g supercluster) Unlinked() (names []string) {
	g.conns.Mu.Lock()
	defer g.conns.Mu.Unlock()
	for name, n := range g.mesh.neighbours {
		if n.out == 0 {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
