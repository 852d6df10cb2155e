package gateway

import (
	"peregrine/cluster/internal/link"
	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/loop"
)

// A server finds other clusters in its configuration, through inbound links, and through the gossip of
// other servers.

// nameTaken reports whether a server of this cluster has a name.
func (g *Gateways) nameTaken(name string) bool {
	if name == "" {
		return false
	}
	if name == g.o().Self.Name {
		return true
	}
	r := g.registry.Cluster()
	return r != nil && r.HasServer(name)
}

// discover connects to a cluster that another server has announced.
func (g *Gateways) discover(name string, urls []string, login string) {
	g.step(nil, func(m *Mesh, out []Effect) []Effect { return m.Discover(name, urls, login, out) })
}

// linkTo returns the link to a cluster by its name in reply subjects, or nil if there is none that is ready.
func (g *Gateways) linkTo(cluster []byte) *link.Link {
	g.conns.Mu.Lock()
	defer g.conns.Mu.Unlock()
	l, t := g.conns.FindLocked(g.mesh.linkTo(cluster))
	if l == nil || t.joined.Load() == nil { // its loop is still in the handshake
		return nil
	}
	return l
}

// supercluster is the view of the gateways for the other kinds of links.
type supercluster struct{ *Gateways }

// Discover implements link.Supercluster.
func (g supercluster) Discover(name string, urls []string, login string) {
	g.discover(name, urls, login)
}

// MembersChanged implements link.MemberWatcher.
func (g supercluster) MembersChanged(all link.Members) {
	g.step(nil, func(m *Mesh, out []Effect) []Effect { return m.Members(all.Gateways, out) })
}

// SendBack implements link.Supercluster.
func (g supercluster) SendBack(d *delivery.Dispatcher, acc *delivery.Account, m *delivery.Message, subject []byte) bool {
	cluster, _, _, _ := delivery.CutReturn(subject)
	l := g.linkTo(cluster)
	if l == nil {
		return false
	}
	env := l.Envelope(acc)
	return d.ForwardAway(l.Conn, acc, m, subject, g.replyPrefix, &env)
}

// RouteReply implements link.Supercluster.
func (g supercluster) RouteReply(l *link.Link, acc *delivery.Account, f *codec.LinkFrame, sh *loop.Shared) {
	cluster, server, subject, ok := delivery.CutReturn(f.Subject)
	if !ok {
		return
	}
	var to *link.Link
	switch {
	case string(cluster) == g.cluster && l.Traits == linkKind && string(server) != g.server:
		if r := g.registry.Cluster(); r != nil {
			to = r.LinkTo(server, acc.Name)
		}
	case string(cluster) == g.cluster:
	case l.Traits.Type == link.TypeLeafNode:
		if to = g.linkTo(cluster); to == nil {
			return
		}
	default:
		return // not for this cluster
	}
	if to != nil {
		env := to.Envelope(acc)
		l.Dispatcher.ForwardFrame(to.To(l.Dispatcher), &l.Origin, acc, &f.Frame, sh, &env)
		return
	}
	l.Dispatcher.RelayAnswer(&l.Origin, acc, &f.Frame, subject, sh)
}
