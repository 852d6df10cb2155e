package cluster

import (
	"context"

	"peregrine/cluster/internal/gateway"
	"peregrine/cluster/internal/leaf"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/peer"
	"peregrine/cluster/internal/relay"
	"peregrine/cluster/internal/route"
	"peregrine/internal/delivery"
	"peregrine/internal/seams/peers"
	"peregrine/internal/seams/survey"
	"peregrine/loop"
)

// Links are the connections of a server to other servers. A server has one Links for all kinds of links.
type Links struct{ registry *link.Registry }

// New returns Links without a connection. Set completes the value.
func New() *Links { return &Links{link.NewRegistry()} }

// Set connects the links with their server. It must be called before the first link opens.
func (s *Links) Set(c Config) { s.registry.Set(c) }

// SetResolver replaces the function that finds the IP addresses of a host name. It must be called before the first attempt to connect.
func (s *Links) SetResolver(lookupHost func(ctx context.Context, host string) ([]string, error)) {
	s.registry.SetResolver(lookupHost)
}

// Listen opens the port for routes. Routes.Start serves the port.
func (s *Links) Listen(o RouteOptions, group *loop.Group) (*Routes, error) {
	return route.Listen(s.registry, o, group)
}

// ListenGateways opens the port for other clusters. Gateways.Start serves the port.
func (s *Links) ListenGateways(o GatewayOptions, group *loop.Group) (*Gateways, error) {
	return gateway.Listen(s.registry, o, group)
}

// ListenLeafNodes opens the port for leaf nodes, if the options have one. LeafNodes.Start serves the port.
func (s *Links) ListenLeafNodes(o LeafOptions, group *loop.Group) (*LeafNodes, error) {
	return leaf.Listen(s.registry, o, group)
}

// Peers returns the connections of replicated JetStream, and a function that closes them. It is only for package
// server. A server with routes or gateways first calls it before it opens their ports, and again only after stop.
func (s *Links) Peers(group *loop.Group, at peers.Site) (c *peers.Cluster, stop func()) {
	near := peer.New(s.registry, group)
	all := peer.NewDomain(near, s.registry.Router().NewNetwork(relay.Endpoint{ClusterName: at.Cluster, Domain: at.Domain, Routed: at.Routes}),
		at.Joined)
	c = &peers.Cluster{Network: all, CountServers: near.CountServers, Suspect: s.registry.Suspect}
	if at.Routes {
		s.useRoutes(c, near)
	} else {
		c.CountServers = func() peers.ServerCount { return peers.ServerCount{Configured: 1, Routed: 1, Alone: true} }
	}
	if at.Gateways {
		c.Gateways = func() []peers.Gateway {
			if g := s.registry.Supercluster(); g != nil {
				return g.Clusters()
			}
			return []peers.Gateway{{}} // the port is not open yet, so the clusters are unknown
		}
	}
	return c, func() {
		all.Close()
		if !at.Routes && !at.Gateways { // the server may go on as a single server
			s.registry.SetLanes(nil)
		}
	}
}

// useRoutes gives c the functions that need routes. The port for routes may open later.
func (s *Links) useRoutes(c *peers.Cluster, lanes *peer.Network) {
	if routes, open := s.registry.Cluster().(link.LaneRoutes); open {
		lanes.UseRoutes(routes)
	}
	c.Announce = func(account string, done func()) {
		s.registry.AfterTurns(func() { // the links get a subscription in a turn of its account's loop
			if routes := s.registry.Cluster(); routes != nil {
				routes.Announce(account, done)
			} else {
				done()
			}
		})
	}
	c.Unrouted = s.registry.Detector.Unrouted
	c.CheckRoutes = func(servers []string, done func(bool)) {
		if routes := s.registry.Cluster(); routes != nil {
			routes.CheckRoutes(servers, done)
		} else {
			done(false)
		}
	}
}

// Extensions names the remotes that may extend the JetStream of their hubs. It is only for package server.
func (s *Links) Extensions(remotes []*LeafRemote) []string {
	return leaf.Extensions(remotes, s.registry.SystemAccount())
}

// Flush calls done when the routed servers know the subscriptions of an account so far, and all messages that were published
// before they knew them have been delivered here. With otherClusters, that holds for the servers behind gateways and behind the leaf
// links of an extended domain, too. Messages of stream imports are included. routes may be nil. It is only for package server.
func (s *Links) Flush(routes *Routes, account string, otherClusters bool, done func()) {
	accounts := s.registry.SourceAccounts(account)
	s.flush(routes, accounts, otherClusters, done, func(end func()) { route.Flush(routes, accounts, otherClusters, end) })
}

// Fence sets a fence on the routes of an account and of the exporters of its stream imports, and returns its number. done runs when
// each route has answered or ended. routes may be nil. It is only for package server.
func (s *Links) Fence(routes *Routes, account string, done func()) uint64 {
	return route.Fence(s.registry, routes, account, done)
}

// InterestSyncs returns a number that changes when a route is sent existing subscriptions of an account. It is only for package server.
func (s *Links) InterestSyncs(account string) uint64 { return s.registry.InterestSyncs(account) }

// FlushRetained is Flush with otherClusters and without imports. It includes Config.AwaitRetained on the routed servers.
// It is only for package server.
func (s *Links) FlushRetained(routes *Routes, account string, done func()) {
	s.flush(routes, []string{account}, true, done, func(end func()) { route.FlushRetained(routes, account, end) })
}

func (s *Links) flush(routes *Routes, accounts []string, otherClusters bool, done func(), flushRoutes func(end func())) {
	r := s.registry
	r.AfterTurns(func() {
		b := link.NewBarrier(func() { r.AfterTurns(done) })
		if routes != nil {
			flushRoutes(b.Add())
		}
		if otherClusters {
			r.FlushOtherClusters(accounts, b.Add())
		}
		b.End()
	})
}

// NewLedger makes the interest table of a new account, for delivery.HubConfig.
func (s *Links) NewLedger(acc *delivery.Account) delivery.Ledger {
	return s.registry.NewInterestTable(acc)
}

// Learned is called when the server knows a new account, or an old one again.
func (s *Links) Learned(acc *delivery.Account) { s.registry.AccountAdded(acc) }

// StreamsChanged is called when an account has other stream imports, or the server has added mappings to it.
func (s *Links) StreamsChanged(acc *delivery.Account) { s.registry.StreamsChanged(acc) }

// SendBack implements delivery.SendBack.
func (s *Links) SendBack(d *delivery.Dispatcher, acc *delivery.Account, m *delivery.Message, subject []byte) (sent bool) {
	return s.registry.SendBack(d, acc, m, subject)
}

// Slow returns how often links of a type did not take their output in time.
func (s *Links) Slow(t Type) int64 { return s.registry.Slow(t) }

// Stale returns how many links of a type were closed because the other server did not answer.
func (s *Links) Stale(t Type) int64 { return s.registry.Stale(t) }

// PeerNetworks describes the connections to the other servers of the cluster. It is only for package server.
func (s *Links) PeerNetworks() []survey.PeerNetwork { return s.registry.PeerNetworks() }

// Traffic returns the sums over all links since the start.
func (s *Links) Traffic() Traffic { return s.registry.Traffic() }

// OfLeafNode reports whether a subscription belongs to a leaf node of this server.
func OfLeafNode(sub *delivery.Subscription) bool { return link.OfLeafNode(sub) }
