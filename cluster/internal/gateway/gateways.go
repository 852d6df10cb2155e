package gateway

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	"peregrine/cluster/internal/dial"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
	"peregrine/codec"
	"peregrine/internal/base/machine/descriptors"
	"peregrine/internal/delivery"
	"peregrine/loop"
)

// Options configure the links of a server to other clusters.
type Options struct {
	Self           Info   // describes this server
	Name           string // of this cluster
	Host           string
	Port           int // -1 is any free port
	Advertise      string
	User, Password string // other servers log in with these; "": everybody may connect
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
	Remotes        []*Remote

	// ErrorReports and LostErrorReports are as in route.Options.
	ErrorReports, LostErrorReports int

	// FoundJetStream is called if another cluster runs JetStream. foreign is set for nats-servers. It may be nil.
	FoundJetStream func(foreign bool)
}

// Gateways connects a server with other clusters.
type Gateways struct {
	conns       link.Set[*dialect] // conns.Mu guards mesh, too
	registry    *link.Registry
	group       *loop.Group
	options     atomic.Pointer[Options]
	limits      *loop.Limits
	listener    *loop.Listener
	replyPrefix []byte // begins the reply subjects that lead back to this server
	cluster     string // name of this cluster in reply subjects
	server      string // name of this server there
	mesh        *Mesh
}

func (g *Gateways) o() *Options { return g.options.Load() }

// Listen opens the port for other clusters. Start serves it.
func Listen(s *link.Registry, o Options, group *loop.Group) (*Gateways, error) {
	ln, err := loop.Listen(net.JoinHostPort(o.Host, strconv.Itoa(max(o.Port, 0))))
	if err != nil {
		return nil, fmt.Errorf("Error listening on gateway port: %d - %w", o.Port, err) //nolint:staticcheck // the text is the reference's
	}
	self := &o.Self
	self.Host, self.Port = dial.Announced(o.Host, ln.Addr().Port, o.Advertise)
	self.URL = net.JoinHostPort(self.Host, strconv.Itoa(self.Port))
	self.Gateway = o.Name
	self.Returns = true
	self.InterestOnly = true
	self.AuthRequired = o.User != ""
	if s.Lanes() != nil {
		self.PeerProtocol = wire.PeerProtocol
	}
	g := &Gateways{
		registry: s, group: group, limits: s.Limits(o.WriteDeadline, !o.CloseSlow), listener: ln,
		replyPrefix: delivery.ReturnPrefix(o.Name, self.ID), cluster: delivery.NodeHash(o.Name), server: delivery.NodeHash(self.ID),
		mesh: NewMesh(&o, uint64(time.Now().UnixNano())),
	}
	g.conns.Init()
	g.options.Store(&o)
	s.SetSupercluster(supercluster{g})
	s.WatchMembers(supercluster{g})
	return g, nil
}

// Addr returns the address for other clusters.
func (g *Gateways) Addr() *net.TCPAddr { return g.listener.Addr() }

// URL returns the address that this server advertises.
func (g *Gateways) URL() string { return g.o().Self.URL }

// Start accepts links and dials the clusters in the configuration.
func (g *Gateways) Start() error {
	log := g.registry.Config.Log
	o := g.o()
	log.Noticef("Gateway name is %s", o.Name)
	log.Noticef("Listening for gateways connections on %s", net.JoinHostPort(o.Host, strconv.Itoa(g.Addr().Port)))
	log.Noticef("Address for gateway %q is %s", o.Name, o.Self.URL)
	gate := descriptors.NewGate(descriptors.Servers, "Gateway", log.Warnf)
	err := g.listener.Serve(
		gate.Guard(func(fd int, peer netip.AddrPort) { g.adopt(fd, peer, nil) }, loop.CloseFD),
		func(err error, retry time.Duration) {
			log.Errorf("Temporary Gateway Accept Error (%v), sleeping %dms", err, retry.Milliseconds())
		})
	g.registry.WarnInsecure(nil, o.TLS, "gateways")
	if err == nil {
		g.step(nil, (*Mesh).Start)
	}
	return err
}

// step gives an event to the mesh and applies the effects. at is the link whose loop calls, or nil.
func (g *Gateways) step(at *link.Link, event func(m *Mesh, out []Effect) []Effect) {
	g.conns.Mu.Lock()
	out := event(g.mesh, nil)
	g.conns.Mu.Unlock()
	for i := range out {
		switch e := &out[i]; e.Do {
		case Connect:
			g.conns.Attempt(func() { g.dial(e.Text, e.After) })
		case Broadcast:
			if r := g.registry.Cluster(); r != nil {
				r.Broadcast(e.Bytes)
			}
		case Close:
			if l, _ := g.conns.Find(e.Link); l != nil {
				l.Dispatcher.Loop.Post(func() { l.Close(link.AuthenticationFailure) })
			}
		case Send:
			if at != nil && at.ID() == e.Link {
				at.Send(e.Bytes)
			} else if l, _ := g.conns.Find(e.Link); l != nil {
				l.Dispatcher.Loop.Post(func() { l.Send(e.Bytes) })
			}
		}
	}
}

// Reload applies new settings of TLS and of the login, and ends the links that they refuse. All other settings stay.
func (g *Gateways) Reload(o Options) {
	old := g.o()
	now := *g.o()
	g.registry.WarnInsecure(now.TLS, o.TLS, "gateways")
	now.User = o.User
	now.Password = o.Password
	now.AuthTimeout = o.AuthTimeout
	now.Self.AuthRequired = o.User != ""
	now.Self.TLSRequired = o.Self.TLSRequired
	now.Self.TLSVerify = o.Self.TLSVerify
	now.TLS = o.TLS
	now.RemoteTLS = o.RemoteTLS
	now.Known = o.Known
	now.ByCertificate = o.ByCertificate
	g.options.Store(&now)
	g.step(nil, func(m *Mesh, out []Effect) []Effect { return m.SetLogin(now.loginID(), out) })
	for l, t := range g.conns.All() {
		l.Dispatcher.Loop.Post(func() { t.review(l, old) })
	}
}

// sameLogin reports whether both options ask the same of a server that dials.
func (o *Options) sameLogin(p *Options) bool {
	return o.User == p.User && o.Password == p.Password && o.ByCertificate == p.ByCertificate
}

// adopt opens a link on a loop.
func (g *Gateways) adopt(fd int, peer netip.AddrPort, d *dialAttempt) {
	ok := g.group.AdoptLink(fd, g.group.NextID(), func(c *loop.Conn) loop.Handler {
		t := &dialect{g: g, dial: d}
		l := g.registry.NewLink(c, peer, linkKind, codec.Gateway, t)
		c.SetLimits(g.limits)
		g.conns.Add(l.ID(), l, t)
		if side := g.tlsFor(d); side != nil {
			t.encrypted = true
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

// tlsFor returns the settings of TLS for a link; nil is without TLS. Both sides show a certificate.
func (g *Gateways) tlsFor(d *dialAttempt) *loop.TLS {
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
	out := &loop.TLS{Config: side.Config.Clone(), Client: true, Timeout: side.Timeout, Verify: side.Verify, Review: side.Review}
	out.Config.ServerName = d.host
	return out
}

// info describes this server.
func (g *Gateways) info() Info {
	member := g.registry.Router().Cluster()
	g.conns.Mu.Lock()
	defer g.conns.Mu.Unlock()
	i, now := g.mesh.Info(), &g.o().Self // the mesh has the options of the start
	i.AuthRequired = now.AuthRequired
	i.TLSRequired = now.TLSRequired
	i.TLSVerify = now.TLSVerify
	i.Member = member
	return i
}

// dial connects to a server of a cluster after a pause. It tries all of them once.
func (g *Gateways) dial(name string, pause time.Duration) {
	if !g.conns.Pause(pause) {
		return
	}
	g.conns.Mu.Lock()
	n := g.mesh.neighbours[name]
	kind := n.kind()
	attempt := n.attempts + 1
	addresses := g.mesh.Addresses(name, g.mesh.rng)
	if !g.mesh.mayDial(n) { // a reload has come during the pause
		addresses = nil
	}
	reports := g.o().ErrorReports
	if n.linked {
		reports = g.o().LostErrorReports
	}
	g.conns.Mu.Unlock()
	for _, address := range addresses {
		if g.connect(name, address, kind, attempt, reports) {
			return
		}
	}
	g.step(nil, func(m *Mesh, out []Effect) []Effect { return m.Failed(name, out) })
}

// connect dials one address of a cluster.
func (g *Gateways) connect(name, address, kind string, attempt, reports int) bool {
	log := g.registry.Config.Log
	report := log.Debugf
	if dial.ReportDue(attempt, reports) {
		log.Noticef("Connecting to %s gateway %q (%s) at %s (attempt %d)", kind, name, address, address, attempt)
		report = log.Errorf
	}
	var fd int
	var peer netip.AddrPort
	c, where, err := g.registry.Dialer.Dial(g.conns.Life, address, dial.Timeout)
	if err == nil {
		fd, peer, err = loop.Descriptor(c)
	}
	if err != nil {
		report("Error connecting to %s gateway %q (%s) at %s (attempt %d): %v", kind, name, address, address, attempt, err)
		return false
	}
	d := &dialAttempt{name: name, address: address, at: where.At, user: g.o().User, password: g.o().Password}
	g.conns.Mu.Lock()
	n := g.mesh.neighbours[name]
	d.lost = n.linked
	d.host = g.registry.Dialer.CertificateName(address, n.hostOf(address))
	if u := n.userOf(address); u != nil {
		d.user = u.Username()
		d.password, _ = u.Password()
	}
	g.conns.Mu.Unlock()
	g.adopt(fd, peer, d)
	return true
}

// Stop accepts no more links and ends all attempts to connect.
func (g *Gateways) Stop() { g.conns.Stop(g.listener) }

// Addresses returns where the servers of another cluster are, "host:port". It is nil if this server knows none.
func (g *Gateways) Addresses(name string) []string {
	g.conns.Mu.Lock()
	defer g.conns.Mu.Unlock()
	n := g.mesh.neighbours[name]
	if n == nil {
		return nil
	}
	return append([]string(nil), n.urls...)
}
