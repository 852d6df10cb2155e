package server

import (
	"cmp"
	"net/url"
	"runtime"
	"slices"
	"time"

	"github.com/nats-io/nuid"

	"peregrine/account"
	"peregrine/cluster"
)

// ClusterOptions configure the routes to the other servers of a cluster.
type ClusterOptions struct {
	Name      string // "": one is made up
	Host      string
	Port      int // 0: no routes, only a name; -1: any free port
	Routes    []*url.URL
	Advertise string // "host:port" for other servers instead of the listen address; port 0 is that of the listener
	// NoAdvertise does not tell clients about other servers.
	NoAdvertise    bool
	User, Password string // that other servers log in with; "": everybody may connect
	AuthTimeout    time.Duration
	TLS            *TLSOptions
	ConnectRetries int
	ConnectBackoff bool
	Import, Export *account.SubjectPermission
	PoolSize       int      // connections to each server; below 0: one without pooling; 0 is DefaultPoolSize
	Accounts       []string // accounts with a connection of their own
	PingInterval   time.Duration
	MaxPingsOut    int
	WriteDeadline  time.Duration
	Compression    string          // a mode of package cluster; "": none
	Thresholds     []time.Duration // for the mode "s2_auto"
	CloseSlow      bool            // close a route that misses its write deadline, although it takes some bytes
}

// DefaultPoolSize is the number of connections between two servers of a cluster.
const DefaultPoolSize = 3

// routePingMax is the longest time between two pings of a route.
const routePingMax = 30 * time.Second

// complete replaces zero values by defaults.
func (c *ClusterOptions) complete(o *Options) {
	c.Host = cmp.Or(c.Host, "0.0.0.0")
	c.PoolSize = cmp.Or(c.PoolSize, DefaultPoolSize)
	c.PingInterval = min(cmp.Or(c.PingInterval, o.PingInterval), routePingMax)
	c.MaxPingsOut = cmp.Or(c.MaxPingsOut, o.MaxPingsOut)
	c.WriteDeadline = cmp.Or(c.WriteDeadline, o.WriteDeadline)
	if c.TLS != nil {
		c.AuthTimeout = cmp.Or(c.AuthTimeout, cmp.Or(c.TLS.Timeout, DefaultTLSTimeout)+time.Second)
	}
	c.AuthTimeout = cmp.Or(c.AuthTimeout, DefaultAuthTimeout)
	if system := o.Directory.System(); system != "" && c.PoolSize > 0 && !slices.Contains(c.Accounts, system) {
		c.Accounts = append(slices.Clone(c.Accounts), system)
	}
}

// allLoops returns the number of event loops, those for links included.
func (o *Options) allLoops() int { return o.Loops + o.LinkLoops }

// startCluster opens the port for routes.
func (s *Server) startCluster() error {
	if c := s.options().Cluster; c == nil || c.Port == 0 {
		return nil
	}
	routes, err := s.links.Listen(s.routeOptions(), s.group)
	if err != nil {
		return err
	}
	s.routes.Store(routes)
	return nil
}

// routeOptions converts the present options for package cluster.
func (s *Server) routeOptions() cluster.RouteOptions {
	o := s.options()
	c := o.Cluster
	info := cluster.RouteInfo{
		ServerInfo: s.linkInfo(), LeafOrigin: true, LeafOriginEnds: true, ConnectURLs: s.info.clientURLs(s.info.Load()),
		WSConnectURLs: s.info.webSocketURLs(),
		Import:        infoRule(c.Import), Export: infoRule(c.Export),
	}
	info.Host = c.Host
	info.FlushesAway = true
	info.StreamTags = true
	info.GroupsOnly = true
	info.Installation = o.Metadata["peregrine.installation"] // no key of its own, which older servers would reject
	info.Reports = true
	if o.replicates() {
		info.Domain = o.domain()
	}
	r := cluster.RouteOptions{
		Self: info, Name: o.ClusterName, Dynamic: c.Name == "", User: c.User, Password: c.Password, Routes: c.Routes, PoolSize: c.PoolSize,
		Accounts: c.Accounts, ConnectRetries: c.ConnectRetries, Backoff: c.ConnectBackoff, NoAdvertise: c.NoAdvertise,
		Advertise:   hostPort(c.Advertise),
		Compression: c.Compression,
		Host:        c.Host, Port: c.Port, AuthTimeout: c.AuthTimeout, PingInterval: c.PingInterval, MaxPingsOut: c.MaxPingsOut,
		Thresholds: c.Thresholds, WriteDeadline: c.WriteDeadline, CloseSlow: c.CloseSlow, Import: c.Import, Export: c.Export,
		ErrorReports: o.ConnectErrorReports, LostErrorReports: o.ReconnectErrorReports,
		Servers: s.api.setNeighbours, URLs: s.info.setPeerURLs, Renamed: s.setClusterName, FoundJetStream: s.linking.foundJetStream,
	}
	if o.Program != nil {
		r.Self.Status = true
		r.Answer = o.Program.AnswerPeer
	}
	r.Known = c.TLS.known(c.User)
	r.ByCertificate = c.TLS.maps()
	if r.TLS = s.tls.links.Load().route.side(); r.TLS != nil {
		r.Self.TLSRequired, r.Self.TLSVerify = true, true
	}
	if g := s.gateways.Load(); g != nil {
		r.Gateways = true
		r.Self.GatewayURL = g.URL()
	}
	if n := s.leafNodes.Load(); n != nil {
		r.Self.LeafNodeURLs = n.URLs()
	}
	return r
}

// clusterName returns ownCluster of the present options.
func (s *Server) clusterName() string { return s.options().ownCluster() }

// ownCluster returns the cluster that events, requests and mappings name. A leaf node without one is a cluster of its own.
func (o *Options) ownCluster() string {
	if l := o.LeafNode; o.ClusterName == "" && l != nil && len(l.Remotes) > 0 {
		return o.ServerName
	}
	return o.ClusterName
}

// linkInfo describes the server to others.
func (s *Server) linkInfo() cluster.ServerInfo {
	o := s.options()
	return cluster.ServerInfo{
		ID: s.id, Name: o.ServerName, Version: Version, Proto: linkProtocol, Go: runtime.Version(), Headers: !o.NoHeaders,
		MaxPayload: o.MaxPayload,
	}
}

// linkProtocol is the level of the protocol between servers. Level 3 continues message traces.
const linkProtocol = 3

func infoRule(p *account.SubjectPermission) *cluster.SubjectRule {
	if p == nil {
		return nil
	}
	return &cluster.SubjectRule{Allow: account.WithLongAcks(p.Allow), Deny: account.WithLongAcks(p.Deny)}
}

// madeUpName returns a name for a cluster without one.
func madeUpName() string { return nuid.Next() }

// setClusterName follows a change of the cluster's name.
func (s *Server) setClusterName(name string) {
	s.info.mu.Lock()
	o := *s.options()
	o.ClusterName = name
	s.opts.Store(&o)
	s.info.mu.Unlock()
	s.hub.SetOptions(hubOptions(&o))
	s.info.refresh()
	s.info.tell(func(*session) bool { return true })
	if n := s.leafNodes.Load(); n != nil {
		n.Rename()
	}
}

// Routes returns the links to the other servers of the cluster, or nil.
func (s *Server) Routes() *cluster.Routes { return s.routes.Load() }

// rerouted implements cluster.Config.Rerouted.
func (s *Server) rerouted(carries func(account string) bool) {
	if j := s.jetStream.Load(); j != nil {
		j.js.Rerouted(carries)
	}
}
