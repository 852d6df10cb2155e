package cluster

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	"peregrine/codec"
	"peregrine/delivery"
	"peregrine/loop"
)

// GatewayOptions configure the links of a server to other clusters.
type GatewayOptions struct {
	Self           GatewayInfo // describes this server
	Name           string      // of this cluster
	Host           string
	Port           int // -1 is any free port
	Advertise      string
	User, Password string // that other servers log in with; "": everybody may connect
	AuthTimeout    time.Duration
	TLS            *loop.TLS
	Known          func(tls.ConnectionState) bool // accepts servers that dial by their certificates; nil accepts all
	ByCertificate  bool                           // the certificate of a server that dials is its login; CONNECT needs no user
	RemoteTLS      map[string]*loop.TLS           // for clusters with settings of their own, by name
	PingInterval   time.Duration
	MaxPingsOut    int
	WriteDeadline  time.Duration
	CloseSlow      bool
	ConnectRetries int
	Backoff        bool
	RejectUnknown  bool // clusters that are not in Remotes may not connect
	Remotes        []*GatewayRemote

	// ErrorReports and LostErrorReports are as in RouteOptions.
	ErrorReports, LostErrorReports int
}

// Gateways connects a server with other clusters.
type Gateways struct {
	connections // mu guards mesh, too
	links       *Links
	group       *loop.Group
	options     atomic.Pointer[GatewayOptions]
	limits      *loop.Limits
	listener    *loop.Listener
	home        []byte // begins the reply subjects that lead back to this server
	cluster     string // name of this cluster in reply subjects
	server      string // name of this server there
	mesh        *gatewayMesh
}

func (g *Gateways) o() *GatewayOptions { return g.options.Load() }

// ListenGateways opens the port for other clusters. Start serves it.
func (s *Links) ListenGateways(o GatewayOptions, group *loop.Group) (*Gateways, error) {
	ln, err := loop.Listen(net.JoinHostPort(o.Host, strconv.Itoa(max(o.Port, 0))))
	if err != nil {
		return nil, fmt.Errorf("Error listening on gateway port: %d - %w", o.Port, err) //nolint:staticcheck // the text is the reference's
	}
	self := &o.Self
	self.Host, self.Port = announced(o.Host, ln.Addr().Port, o.Advertise)
	self.URL = net.JoinHostPort(self.Host, strconv.Itoa(self.Port))
	self.Gateway, self.Returns, self.InterestOnly = o.Name, true, true
	self.AuthRequired = o.User != ""
	g := &Gateways{
		links: s, group: group, limits: s.limits(o.WriteDeadline, !o.CloseSlow), listener: ln,
		home: delivery.ReturnPrefix(o.Name, self.ID), cluster: delivery.NodeHash(o.Name), server: delivery.NodeHash(self.ID),
		mesh: newGatewayMesh(&o, uint64(time.Now().UnixNano())),
	}
	g.init()
	g.options.Store(&o)
	s.passOn.Store(true)
	s.gateways.Store(g)
	return g, nil
}

// Addr returns the address for other clusters.
func (g *Gateways) Addr() *net.TCPAddr { return g.listener.Addr() }

// URL returns the address that other servers are told.
func (g *Gateways) URL() string { return g.o().Self.URL }

// Start accepts links and dials the clusters in the configuration.
func (g *Gateways) Start() error {
	log, o := g.links.c.Log, g.o()
	log.Noticef("Gateway name is %s", o.Name)
	log.Noticef("Listening for gateways connections on %s", net.JoinHostPort(o.Host, strconv.Itoa(g.Addr().Port)))
	log.Noticef("Address for gateway %q is %s", o.Name, o.Self.URL)
	err := g.listener.Serve(
		func(fd int, peer netip.AddrPort) { g.adopt(fd, peer, nil) },
		func(err error, retry time.Duration) {
			log.Errorf("Temporary Gateway Accept Error (%v), sleeping %dms", err, retry.Milliseconds())
		})
	g.links.warnInsecure(nil, o.TLS, "gateways")
	if err == nil {
		g.step(nil, (*gatewayMesh).start)
	}
	return err
}

// step gives an event to the mesh and carries out the effects. at is the link whose loop calls, or nil.
func (g *Gateways) step(at *Link, event func(m *gatewayMesh, out []Effect) []Effect) {
	g.mu.Lock()
	out := event(g.mesh, nil)
	g.mu.Unlock()
	for i := range out {
		switch e := &out[i]; e.Do {
		case Connect:
			g.attempt(func() { g.dial(e.Text, e.After) })
		case TellCluster:
			if r := g.links.routes.Load(); r != nil {
				r.step(nil, func(m *Mesh, out []Effect) []Effect { return m.Tell(e.Bytes, out) })
			}
		case Send:
			if at != nil && LinkID(at.Conn.ID()) == e.Link {
				at.Send(e.Bytes)
			} else if l := g.find(e.Link); l != nil {
				l.Dispatcher.Loop.Post(func() { l.Send(e.Bytes) })
			}
		}
	}
}

// Reload applies new settings of TLS. All others stay.
func (g *Gateways) Reload(o GatewayOptions) {
	now := *g.o()
	g.links.warnInsecure(now.TLS, o.TLS, "gateways")
	now.TLS, now.RemoteTLS, now.Known, now.ByCertificate = o.TLS, o.RemoteTLS, o.Known, o.ByCertificate
	g.options.Store(&now)
	for _, l := range g.all() {
		l.Dispatcher.Loop.Post(func() { l.recheck(g.side(l.dialect.(*gatewayLink).dial)) })
	}
}

// adopt opens a link on a loop.
func (g *Gateways) adopt(fd int, peer netip.AddrPort, d *gatewayDial) {
	ok := g.group.AdoptLink(fd, g.group.NextID(), func(c *loop.Conn) loop.Handler {
		t := &gatewayLink{g: g, dial: d}
		l := g.links.newLink(c, peer, gatewayKind, codec.Gateway, t)
		c.SetLimits(g.limits)
		g.add(l)
		if side := g.side(d); side != nil {
			l.Conn.StartTLS(side, l.Peer.Addr(), nil)
		} else {
			t.Opened(l)
		}
		return l
	})
	if !ok {
		loop.CloseFD(fd)
	}
}

// side returns the settings of TLS for a link; nil is without TLS. Both sides show a certificate.
func (g *Gateways) side(d *gatewayDial) *loop.TLS {
	side := g.o().TLS
	if d == nil {
		return side
	}
	if own := g.o().RemoteTLS[d.name]; own != nil {
		side = own
	}
	if side == nil {
		return nil
	}
	out := &loop.TLS{Config: side.Config.Clone(), Client: true, Timeout: side.Timeout, Verify: side.Verify}
	out.Config.ServerName = d.host
	return out
}

// info describes this server.
func (g *Gateways) info() GatewayInfo {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mesh.info()
}

// dial connects to a server of a cluster after a pause. It tries all of them once.
func (g *Gateways) dial(name string, pause time.Duration) {
	if !g.pause(pause) {
		return
	}
	g.mu.Lock()
	n := g.mesh.neighbours[name]
	kind, attempt, addresses := n.kind(), n.attempts+1, n.shuffled(g.mesh.rng)
	reports := g.o().ErrorReports
	if n.linked {
		reports = g.o().LostErrorReports
	}
	g.mu.Unlock()
	for _, address := range addresses {
		if g.connect(name, address, kind, attempt, reports) {
			return
		}
	}
	g.step(nil, func(m *gatewayMesh, out []Effect) []Effect { return m.failed(name, out) })
}

// connect dials one address of a cluster.
func (g *Gateways) connect(name, address, kind string, attempt, reports int) bool {
	log := g.links.c.Log
	report := log.Debugf
	if reportDue(attempt, reports) {
		log.Noticef("Connecting to %s gateway %q (%s) at %s (attempt %d)", kind, name, address, address, attempt)
		report = log.Errorf
	}
	var fd int
	var peer netip.AddrPort
	c, where, err := g.links.dialer.dial(g.life, address, dialTimeout)
	if err == nil {
		fd, peer, err = loop.Descriptor(c)
	}
	if err != nil {
		report("Error connecting to %s gateway %q (%s) at %s (attempt %d): %v", kind, name, address, address, attempt, err)
		return false
	}
	d := &gatewayDial{name: name, address: address, at: where.at, user: g.o().User, password: g.o().Password}
	g.mu.Lock()
	n := g.mesh.neighbours[name]
	d.host = n.hostOf(address)
	if u := n.userOf(address); u != nil {
		d.user = u.Username()
		d.password, _ = u.Password()
	}
	g.mu.Unlock()
	g.adopt(fd, peer, d)
	return true
}

// Stop accepts no more links and ends all attempts to connect.
func (g *Gateways) Stop() { g.stop(g.listener) }
