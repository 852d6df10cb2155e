package link

import (
	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/internal/seams/peers"
	"peregrine/loop"
)

// The kinds of links do not import each other. Each kind registers an interface of this file, and finds the other
// kinds through the Registry. Any goroutine may call these interfaces. The caller must not hold the lock of a Set.

// Cluster gives access to the other servers of this cluster. Routes implement it.
type Cluster interface {
	// HasServer reports whether another server of the cluster has the name.
	HasServer(name string) bool
	// Lineage tells this cluster from others of the same name. It names the oldest server that this one has heard of, so it changes
	// only when this server meets an older cluster.
	Lineage() string
	// Restricted reports whether this server has permissions for its routes.
	Restricted() bool
	// Broadcast sends lines to each other server.
	Broadcast(lines []byte)
	// LeafJoined tells the other servers the source of a new leaf link, see Registry.LeafMoved.
	LeafJoined(source string)
	// LinkTo returns the link that carries an account to a server, or nil. server is the name in reply subjects.
	LinkTo(server []byte, account string) *Link
	// ShareInterest adds the present remote interest of the cluster to the interest tables. It returns before they have all of it.
	ShareInterest()
	// Announce is peers.Cluster.Announce for the interest that the links have got so far.
	Announce(account string, done func())
	// CheckRoutes is peers.Cluster.CheckRoutes.
	CheckRoutes(servers []string, done func(complete bool))
}

// Supercluster gives access to other clusters. Gateways implement it.
type Supercluster interface {
	// Discover connects to a cluster that another server has announced.
	Discover(name string, urls []string, login string)
	// SendBack sends a reply to the cluster that its subject names. It returns false if no link leads there.
	SendBack(d *delivery.Dispatcher, acc *delivery.Account, m *delivery.Message, subject []byte) bool
	// RouteReply delivers or forwards a reply that has arrived on l. The subject names a cluster and a server.
	RouteReply(l *Link, acc *delivery.Account, f *codec.LinkFrame, sh *loop.Shared)
	// Clusters returns the configured and the discovered clusters.
	Clusters() []peers.Gateway
	// Unlinked returns the names of those to which this server has no outbound link.
	Unlinked() []string
}

// Members are the other servers of this cluster: their IDs, and their addresses as "host:port".
type Members struct{ IDs, Gateways, LeafNodes, WebSocket []string }

// MemberWatcher follows the servers of this cluster.
type MemberWatcher interface {
	// MembersChanged is called when a server has come, gone or announced other addresses, and when the permissions of routes change.
	// It must not change m.
	MembersChanged(m Members)
}

// SetCluster registers the routes.
func (s *Registry) SetCluster(c Cluster) { s.routes.Store(&c) }

// Cluster returns nil if the server has no routes.
func (s *Registry) Cluster() Cluster {
	if c := s.routes.Load(); c != nil {
		return *c
	}
	return nil
}

// SetSupercluster registers the gateways. It must be called before the first link opens.
func (s *Registry) SetSupercluster(g Supercluster) {
	s.shareClusterInterest.Store(true)
	s.gateways.Store(&g)
}

// Supercluster returns nil if the server has no gateways.
func (s *Registry) Supercluster() Supercluster {
	if g := s.gateways.Load(); g != nil {
		return *g
	}
	return nil
}

// WatchMembers adds a watcher for the lifetime of the server.
func (s *Registry) WatchMembers(w MemberWatcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watchers = append(s.watchers, w)
}

// MembersChanged calls all watchers.
func (s *Registry) MembersChanged(m Members) {
	s.mu.Lock()
	watchers := s.watchers
	s.mu.Unlock()
	for _, w := range watchers {
		w.MembersChanged(m)
	}
}

// ShareClusterInterest makes the interest tables follow the interest behind routes. It returns before they have all of it.
func (s *Registry) ShareClusterInterest() {
	if c := s.Cluster(); !s.shareClusterInterest.Swap(true) && c != nil {
		c.ShareInterest()
	}
}

// SharesClusterInterest reports whether routes add their remote interest to the interest tables.
func (s *Registry) SharesClusterInterest() bool { return s.shareClusterInterest.Load() }
