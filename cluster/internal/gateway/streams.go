package gateway

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"peregrine/account"
	"peregrine/cluster/internal/link"
	"peregrine/codec"
	"peregrine/internal/seams/peers"
)

// All servers with JetStream that gateways connect are in one domain, and must run the same kind of JetStream. Two
// kinds would both store each message and answer each request.
//
// The INFO of a nats-server does not tell whether it runs JetStream, but its interest does. A cluster with that interest
// is foreign, and its links are refused. The next link to that cluster is a probe, which ignores all interest. If the probe
// sees no such interest in probeTime, the cluster is not foreign any more.

// foreignSubject has a subscriber in the system account of each nats-server with JetStream and gateways.
const foreignSubject = "$NRG.V._meta_"

const probeTime = 3 * time.Second

func foreignText(cluster string) string {
	return fmt.Sprintf("Rejecting gateway, cluster %q runs the JetStream of nats-server, which cannot share a domain with that of Peregrine: "+
		"turn JetStream off in that cluster, or give each kind a domain of its own and connect them as leaf nodes", cluster)
}

// streamsRefusal returns why this server cannot have a link with the sender of i, or "". Members of one JetStream cluster may
// differ in their domain, because they get a new one by restarting one after another.
func (g *Gateways) streamsRefusal(i *Info) string {
	together := i.Member != 0 && i.Member == g.registry.Router().Cluster()
	if self := &g.o().Self; self.PeerProtocol != 0 && i.PeerProtocol != 0 && i.Domain != self.Domain && !together {
		return fmt.Sprintf("Rejecting gateway, server %q has the JetStream domain %q and server %q has %q: "+
			"give both clusters the same domain, or connect them as leaf nodes", i.Name, i.Domain, self.Name, self.Domain)
	}
	return ""
}

// startRelay lets a ready link carry the packets of JetStream, if one of its servers replicates. i describes the other server.
func (t *dialect) startRelay(l *link.Link, i *Info, cost uint8) {
	if i.PeerProtocol != 0 || t.g.o().Self.PeerProtocol != 0 {
		l.StartRelay(cost, i.PeerProtocol != 0)
	}
	if tell := t.g.o().FoundJetStream; i.PeerProtocol != 0 && tell != nil {
		tell(false)
	}
}

// watchStreams sets the OnInterest of an outbound link, which also looks for the JetStream of nats-server.
func (t *dialect) watchStreams(l *link.Link) {
	g := t.g
	name := t.dial.name
	probe := g.isForeign(name)
	l.OnInterest = func(l *link.Link, f *codec.LinkFrame) bool {
		switch o := g.o(); {
		case string(f.Subject) != foreignSubject || f.Verb != codec.LinkSub || !g.isSystem(string(f.Account)):
		case o.Self.PeerProtocol != 0:
			g.setForeign(name, true)
			t.refuseForeign(l, name)
			return true
		case o.FoundJetStream != nil:
			o.FoundJetStream(true)
		}
		return probe
	}
	if probe {
		l.Dispatcher.Loop.AfterFunc(&t.timer, probeTime, func() {
			g.setForeign(name, false)
			l.Close(link.ClientClosed)
		})
	}
}

func (*dialect) refuseForeign(l *link.Link, cluster string) {
	l.Refuse(link.WrongGateway, foreignText(cluster))
}

// isSystem reports whether an account is this server's system account, or the default one of nats-server.
func (g *Gateways) isSystem(name string) bool {
	return name == g.registry.SystemAccount() || name == account.System
}

func (g *Gateways) isForeign(cluster string) bool {
	g.conns.Mu.Lock()
	defer g.conns.Mu.Unlock()
	n := g.mesh.neighbours[cluster]
	return n != nil && n.foreign
}

// setForeign also ends the links that the servers of a foreign cluster have dialled.
func (g *Gateways) setForeign(cluster string, foreign bool) {
	g.conns.Mu.Lock()
	if n := g.mesh.neighbours[cluster]; n != nil {
		n.foreign = foreign
	}
	g.conns.Mu.Unlock()
	for l, t := range g.conns.All() {
		if j := t.joined.Load(); foreign && t.dial == nil && j != nil && j.name == cluster {
			l.Dispatcher.Loop.Post(func() { t.refuseForeign(l, cluster) })
		}
	}
}

// Clusters implements link.Supercluster.
func (g supercluster) Clusters() (all []peers.Gateway) {
	g.conns.Mu.Lock()
	defer g.conns.Mu.Unlock()
	for _, r := range g.o().Remotes { // before Start
		if r.Name != g.o().Name && g.mesh.neighbours[r.Name] == nil {
			all = append(all, peers.Gateway{Name: r.Name})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(g.mesh.neighbours)) {
		n := g.mesh.neighbours[name]
		c := peers.Gateway{Name: name, Without: n.foreign}
		if l, t := g.conns.FindLocked(n.out); l != nil && t.joined.Load() != nil {
			c.Without = !t.joined.Load().replicates
		}
		all = append(all, c)
	}
	return all
}
