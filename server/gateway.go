package server

import (
	"cmp"
	"time"

	"peregrine/cluster"
	"peregrine/loop"
)

// GatewayOptions configure the links of this server to other clusters.
type GatewayOptions struct {
	Name           string // of this cluster
	Host           string
	Port           int // -1: any free port
	Advertise      string
	User, Password string // that other servers log in with; "": everybody may connect
	AuthTimeout    time.Duration
	TLS            *TLSOptions
	ConnectRetries int
	ConnectBackoff bool
	RejectUnknown  bool // clusters that are not in Remotes may not connect
	Remotes        []*RemoteGateway
	PingInterval   time.Duration
	MaxPingsOut    int
	WriteDeadline  time.Duration
	CloseSlow      bool // close a link that misses its write deadline, although it takes some bytes
}

// RemoteGateway is another cluster.
type RemoteGateway struct {
	cluster.GatewayRemote
	TLS *TLSOptions // nil: those of the gateway
}

// used reports whether the server has links to other clusters. A block without a name or port is only shown in /varz.
func (g *GatewayOptions) used() bool { return g != nil && g.Name != "" && g.Port != 0 }

// gatewayPingMax is the longest time between two pings of a gateway.
const gatewayPingMax = 15 * time.Second

// complete replaces zero values by defaults.
func (g *GatewayOptions) complete(o *Options) {
	g.Host = cmp.Or(g.Host, "0.0.0.0")
	g.PingInterval = min(cmp.Or(g.PingInterval, o.PingInterval), gatewayPingMax)
	g.MaxPingsOut = cmp.Or(g.MaxPingsOut, o.MaxPingsOut)
	g.WriteDeadline = cmp.Or(g.WriteDeadline, o.WriteDeadline)
	if g.TLS != nil {
		g.AuthTimeout = cmp.Or(g.AuthTimeout, cmp.Or(g.TLS.Timeout, DefaultTLSTimeout)+time.Second)
	}
	g.AuthTimeout = cmp.Or(g.AuthTimeout, DefaultAuthTimeout)
}

// startGateways opens the port for other clusters.
func (s *Server) startGateways() error {
	if !s.options().Gateway.used() {
		return nil
	}
	g, err := s.links.ListenGateways(s.gatewayOptions(), s.group)
	if err == nil {
		s.gateways.Store(g)
	}
	return err
}

// gatewayOptions converts the present options for package cluster.
func (s *Server) gatewayOptions() cluster.GatewayOptions {
	o := s.options()
	g := o.Gateway
	c := cluster.GatewayOptions{
		Self: cluster.GatewayInfo{ServerInfo: s.linkInfo()},
		Name: g.Name, Host: g.Host, Port: g.Port, Advertise: hostPort(g.Advertise), User: g.User, Password: g.Password,
		AuthTimeout:  g.AuthTimeout,
		PingInterval: g.PingInterval, MaxPingsOut: g.MaxPingsOut, WriteDeadline: g.WriteDeadline, CloseSlow: g.CloseSlow,
		ConnectRetries: g.ConnectRetries, Backoff: g.ConnectBackoff, RejectUnknown: g.RejectUnknown,
		ErrorReports: o.ConnectErrorReports, LostErrorReports: o.ReconnectErrorReports,
		FoundJetStream: s.linking.foundJetStream,
		TLS:            s.tls.links.Load().gateway.side(), RemoteTLS: make(map[string]*loop.TLS),
	}
	if o.replicates() {
		c.Self.Domain = o.domain()
	}
	for _, r := range g.Remotes {
		c.Remotes = append(c.Remotes, &r.GatewayRemote)
		if own := s.tls.links.Load().clusters[r.Name]; own != nil {
			c.RemoteTLS[r.Name] = own.loop
		}
	}
	c.Known = g.TLS.known(g.User)
	c.ByCertificate = g.TLS.maps()
	if g.TLS != nil {
		c.Self.TLSRequired, c.Self.TLSVerify = true, true
	}
	return c
}
