package matrix

import (
	"fmt"
	"iter"
	"time"
)

// A host is the number of a server of the cluster, or an entry server's number plus LeafHosts or GatewayHosts.
const (
	LeafHosts    = Servers
	GatewayHosts = 2 * Servers
	AnyHost      = -1
)

// Damage is what happens to a connection.
type Damage string

// The directions are those of the first host of Network.Connections.
const (
	Dead         Damage = "dead"
	Reset        Damage = "reset"
	DeadOutbound Damage = "dead-outbound"
	DeadInbound  Damage = "dead-inbound"
)

// LargePacket is the size above which Network.DropLarge drops packets.
const LargePacket = 1400

// A Connection is an open connection between two hosts. Only its Network knows the type.
type Connection any

// A Network has the faults between hosts. They end by themselves, and spare the clients' connections. b may be AnyHost.
type Network interface {
	// Connections returns at least one connection, in an order that a reconnection keeps. It may call work to sample their traffic.
	Connections(a, b int, work func()) []Connection
	// Break damages connections. New connections work.
	Break(connections []Connection, damage Damage, d time.Duration)
	Cut(a, b int, d time.Duration)
	DropLarge(a, b int, d time.Duration)
}

// A Firewall is a Network that can drop new connections, and spare the open ones.
type Firewall interface {
	DropNew(a, b int, d time.Duration)
}

// A NetworkEvent is a series of faults between two hosts.
type NetworkEvent struct {
	Name string
	// NoRedial is set if new connections fail during the fault. The event needs a Firewall.
	NoRedial bool

	a, b   int
	path   func(n Network, a, b int, d time.Duration) // a fault that hits new connections, too; or nil
	damage Damage
	single bool // each connection gets a fault of its own
}

// NetworkEvents lists all events of a Network.
func NetworkEvents() []NetworkEvent {
	const leaf, gateway = LeafHosts + Follower, GatewayHosts + Follower
	events := []NetworkEvent{
		{Name: "follower-cut", a: Follower, b: Leader, path: Network.Cut},
		{Name: "entry-cut", a: NoReplica, b: Leader, path: Network.Cut},
		{Name: "follower-all-closed", a: Follower, b: Leader, damage: Reset, NoRedial: true},
		{Name: "follower-one-closed", a: Follower, b: Leader, damage: Reset, NoRedial: true, single: true},
		{Name: "entry-one-closed", a: NoReplica, b: Leader, damage: Reset, NoRedial: true, single: true},
		{Name: "leaf-cut", a: leaf, b: AnyHost, path: Network.Cut},
		{Name: "gateway-cut", a: gateway, b: AnyHost, path: Network.Cut},
	}
	for _, host := range []struct {
		name       string
		self, peer int
	}{
		{"leader", Leader, AnyHost}, {"follower", Follower, Leader}, {"entry", NoReplica, Leader},
		{"leaf", leaf, AnyHost}, {"gateway", gateway, AnyHost},
	} {
		events = append(events,
			NetworkEvent{Name: host.name + "-large-packets", a: host.self, b: AnyHost, path: Network.DropLarge},
			NetworkEvent{Name: host.name + "-all-dead", a: host.self, b: AnyHost, damage: Dead})
		if host.self == Leader { // the other hosts cover its connections
			continue
		}
		for _, damage := range []Damage{Dead, Reset, DeadOutbound, DeadInbound} {
			name := fmt.Sprint(host.name, "-one-", damage)
			events = append(events, NetworkEvent{Name: name, a: host.self, b: host.peer, damage: damage, single: true})
		}
	}
	return events
}

// Transport returns the transport whose link the event breaks, or Direct for an event within the cluster.
func (e NetworkEvent) Transport() Transport { return []Transport{Direct, Leaf, Gateway}[e.a/Servers] }

// Faults yields at most limit functions that each begin a fault. The cluster must recover before the next one.
// A fault may replace connections, so they are chosen by their position. work lets the clients work for a moment.
func (e NetworkEvent) Faults(n Network, limit int, work func()) iter.Seq2[int, func(time.Duration)] {
	return func(yield func(int, func(time.Duration)) bool) {
		if e.path != nil {
			yield(0, func(d time.Duration) { e.path(n, e.a, e.b, d) })
			return
		}
		for i := range limit {
			connections := n.Connections(e.a, e.b, work)
			if i >= len(connections) {
				return
			}
			if e.single {
				connections = connections[i : i+1]
			}
			begin := func(d time.Duration) {
				if e.NoRedial {
					n.(Firewall).DropNew(e.a, e.b, d)
				}
				n.Break(connections, e.damage, d)
			}
			if !yield(i, begin) || !e.single {
				return
			}
		}
	}
}

// On returns the event for Run, with at most limit faults.
func (e NetworkEvent) On(n Network, limit int) Event {
	const duration = 5 * time.Second
	return Event{Name: e.Name, happen: func(r *run) {
		for _, p := range r.publishers {
			e.exempt(p)
		}
		for _, begin := range e.Faults(n, limit, func() { r.pass(time.Second) }) {
			r.surge()
			begin(duration)
			e.sendLarge(r)
			r.pass(duration)
			r.awaitRoutes()
			r.awaitInterest(e.Transport(), e.a%Servers)
			r.awaitReplicas()
			r.awaitLeaders(e.a % Servers)
			if e.single {
				r.transfer(Leader)
			}
		}
	}}
}

// sendLarge sends large packets over a broken gateway or leaf link. The usual messages of its publishers are small.
func (e NetworkEvent) sendLarge(r *run) {
	for _, p := range r.publishers {
		if e.Transport() != Direct && p.way.transport == e.Transport() && p.entry == e.a%Servers {
			large(p)
		}
	}
}

// exempt grants the exemptions that follow from the event.
func (e NetworkEvent) exempt(p *publisher) {
	if e.Transport() == Direct {
		p.unreachable = p.entry == e.a || p.entry == e.b || p.stream.needs(e.a)
	}
	// A publish on the broken link is not accepted yet, and the next link may have another entry server.
	linked := p.way.transport == Leaf || p.way.transport == Gateway
	broken := p.way.transport == e.Transport() || (e.Transport() == Direct && e.b == AnyHost)
	if linked && broken && p.entry == e.a%Servers {
		p.exemptions = exemptions{unreachable: true, majorityLost: true, retried: true}
	}
}
