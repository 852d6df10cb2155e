package server

import (
	"cmp"
	"slices"
	"time"

	"peregrine/account"
	"peregrine/cluster"
	"peregrine/internal/certs"
	"peregrine/internal/delivery"
	"peregrine/loop"
)

// LeafNodeOptions configure the leaf nodes of this server, and the servers whose leaf node it is.
type LeafNodeOptions struct {
	Used      bool // there is a port or a remote, which a reload may have disabled
	Host      string
	Port      int // 0: leaf nodes cannot connect; -1: any free port
	Advertise string
	TLS       *TLSOptions
	// NoAdvertise keeps the address of this server from leaf nodes.
	NoAdvertise bool

	// Users may connect as leaf nodes. Without any, the users of the server may.
	Users []*account.User
	// NeedsName makes a leaf node send the name of its user, also if its certificate selects that user.
	NeedsName bool
	// Account is for leaf nodes that need not log in; "" is the global account.
	Account     string
	AuthTimeout time.Duration

	PingInterval  time.Duration
	MaxPingsOut   int
	WriteDeadline time.Duration
	CloseSlow     bool            // close a link that misses its write deadline, although it takes some bytes
	Compression   string          // a mode of package cluster; "": none
	Thresholds    []time.Duration // for the mode "s2_auto"
	MinVersion    string          // of leaf nodes; "": any
	Isolate       bool            // leaf nodes are not told each other's interest
	Reconnect     time.Duration   // pause before an attempt to connect; 0 is a second
	Remotes       []*cluster.LeafRemote
	HubPeers      map[*cluster.LeafRemote]*certs.PeerOptions // for Remotes whose hubs are checked by OCSP
	PlainStreams  []string                                   // accounts that use the hub's JetStream without naming its domain
	// ExtensionHint is "will_extend", "no_extend" or "". It says whether a leaf node and its hub share one JetStream.
	ExtensionHint string

	directory    *account.Directory // the users that may connect here
	webDirectory *account.Directory // the same for leaf nodes that come through the WebSocket port
}

// leafReconnect is the pause before a server dials a hub again.
const leafReconnect = time.Second

// complete replaces zero values by defaults and works out who may come in.
func (l *LeafNodeOptions) complete(o *Options) (err error) {
	l.Host = cmp.Or(l.Host, "0.0.0.0")
	l.PingInterval = cmp.Or(l.PingInterval, o.PingInterval)
	l.MaxPingsOut = cmp.Or(l.MaxPingsOut, o.MaxPingsOut)
	l.WriteDeadline = cmp.Or(l.WriteDeadline, o.WriteDeadline)
	l.Reconnect = cmp.Or(l.Reconnect, leafReconnect)
	if l.TLS != nil {
		l.AuthTimeout = cmp.Or(l.AuthTimeout, cmp.Or(l.TLS.Timeout, DefaultTLSTimeout)+time.Second)
	}
	l.AuthTimeout = cmp.Or(l.AuthTimeout, DefaultAuthTimeout)
	l.directory, err = o.Directory.Variant(func(c *account.Contents) {
		if len(l.Users) > 0 {
			c.User = ""
			c.Password = ""
			c.Token = ""
			c.NoAuthUser = ""
			c.Users = l.Users
			c.MappedTypes = 0 // no other listener knows these users
			if o.Operator != nil {
				c.Accounts = withAccountsOf(l.Users, c.Accounts)
			}
		}
		c.CertificateMap = l.TLS.maps()
	})
	if err == nil {
		l.webDirectory, err = o.WebSocket.guard(o, l.directory)
	}
	if err == nil && len(l.Users) == 0 {
		l.webDirectory, err = o.WebSocket.withGuest(l.webDirectory)
	}
	return err
}

// withAccountsOf adds the accounts of users to a list. In operator mode the configuration does not define them.
func withAccountsOf(users []*account.User, list []*account.Definition) []*account.Definition {
	list = slices.Clip(list)
	for _, u := range users {
		if u.Account != "" && !slices.ContainsFunc(list, func(a *account.Definition) bool { return a.Name == u.Account }) {
			list = append(list, account.NewDefinition(u.Account))
		}
	}
	return list
}

// directoryFor returns the users that may log in by a kind of connection.
func (l *LeafNodeOptions) directoryFor(kind account.ConnectionTypes) *account.Directory {
	if kind == account.LeafNodeWS {
		return l.webDirectory
	}
	return l.directory
}

// domain returns the JetStream domain that the server belongs to. A server without JetStream may have one, too.
func (o *Options) domain() string {
	if o.JetStream != nil {
		return o.JetStream.Domain
	}
	return o.IdleDomain
}

// linked reports whether the server has links to others.
func (o *Options) linked() bool {
	return (o.Cluster != nil && o.Cluster.Port != 0) || (o.LeafNode != nil && o.LeafNode.Used) || o.Gateway.used()
}

// startLeafNodes opens the port for leaf nodes.
func (s *Server) startLeafNodes() error {
	if l := s.options().LeafNode; l == nil || !l.Used {
		return nil
	}
	s.hub.CountSubscriptions(s.accounts.withRetired)
	n, err := s.links.ListenLeafNodes(s.leafOptions(), s.group)
	if err == nil {
		s.leafNodes.Store(n)
	}
	return err
}

// startFirstRemotes connects a running server that had no leaf nodes with the hubs that a reload has added. The links share
// the loops of clients, unless the server has other links.
func (s *Server) startFirstRemotes() error {
	if l := s.options().LeafNode; l == nil || !l.Used {
		return nil
	}
	if <-s.prepared; s.leafNodes.Load() != nil { // the server was still starting
		return nil
	}
	if sys := s.systemAccount(); sys != nil {
		s.api.listenToServers(sys)
	}
	if err := s.startLeafNodes(); err != nil {
		return err
	}
	n := s.leafNodes.Load()
	if s.leaving.Load() { // Shutdown may have missed them
		n.Stop()
	}
	return n.Start()
}

// leafOptions returns the options for package cluster.
func (s *Server) leafOptions() cluster.LeafOptions {
	o := s.options()
	l := o.LeafNode
	c := cluster.LeafOptions{
		Self: cluster.LeafInfo{ServerInfo: s.linkInfo(), APILevel: jsAPILevel},
		Host: l.Host, Port: l.Port, Advertise: hostPort(l.Advertise), NoAdvertise: l.NoAdvertise, AuthTimeout: l.AuthTimeout,
		PingInterval: l.PingInterval, MaxPingsOut: l.MaxPingsOut,
		WriteDeadline: l.WriteDeadline, CloseSlow: l.CloseSlow, Compression: l.Compression, Thresholds: l.Thresholds,
		MinVersion: l.MinVersion, Isolate: l.Isolate, Reconnect: l.Reconnect, Remotes: s.tls.links.Load().hubs, PlainStreams: l.PlainStreams,
		TrustedProxies: o.login().UsableProxies(),
		ErrorReports:   o.ConnectErrorReports, LostErrorReports: o.ReconnectErrorReports,
		Authenticate: s.authenticateLeaf, Event: s.onLeafNode, Extender: &s.extension,
		Review: func(c *account.Client, id *account.Identity) (*account.Identity, bool) {
			return reviewLeaf(o, s.options(), c, id)
		},
		Cluster: s.clusterName,
		System:  func() string { return s.directory().System() },
		MaxPayload: func(a *delivery.Account) int32 {
			return int32(tighter(int64(s.options().MaxPayload), a.Definition.Load().Limits.Payload))
		},
	}
	c.Self.WSConnectURLs = s.info.webSocketURLs()
	c.Self.JetStream = o.JetStream != nil
	c.Self.Domain = o.domain()
	if o.MQTT != nil {
		c.SessionDomain = o.MQTT.Domain
	}
	if t := s.webSocket().tls.Load(); t != nil {
		c.WebTLS = &loop.TLS{Config: t.loop.Config, Verify: t.o.verifyPeer, Review: t.check.Add}
	}
	if t := l.TLS; t != nil {
		c.TLS = s.tls.links.Load().leaf.side()
		c.HandshakeFirst = t.HandshakeFirst
		c.HandshakeFallback = t.HandshakeFallback
		c.Self.TLSRequired, c.Self.TLSVerify = true, t.Verify
	}
	return c
}

// LeafNodes returns the links to leaf nodes and hubs, or nil.
func (s *Server) LeafNodes() *cluster.LeafNodes { return s.leafNodes.Load() }
