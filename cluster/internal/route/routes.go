package route

import (
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"peregrine/account"
	"peregrine/cluster/internal/dial"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
	"peregrine/codec"
	"peregrine/internal/base/machine/descriptors"
	"peregrine/internal/delivery"
	"peregrine/loop"
)

// Options configure the routes of a server.
type Options struct {
	MeshOptions
	Host          string
	Port          int // -1 is any free port
	TLS           *loop.TLS
	Known         func(tls.ConnectionState) bool // accepts servers that dial by their certificates; nil accepts all
	AuthTimeout   time.Duration
	PingInterval  time.Duration
	MaxPingsOut   int
	WriteDeadline time.Duration
	Thresholds    []time.Duration // round trip times at which s2_auto compresses more
	CloseSlow     bool            // close a link that misses its write deadline, even if it takes some bytes
	Import        *account.SubjectPermission
	Export        *account.SubjectPermission

	// ErrorReports is the number of failed attempts to connect from one error in the log to the next;
	// LostErrorReports is the same if there was a connection before.
	ErrorReports, LostErrorReports int

	// Servers is called with the ids of the other servers when one has come or gone.
	Servers func(ids []string)
	// URLs is called when the URLs for clients of the other servers have changed.
	URLs func(urls, webSocket []string)
	// FoundJetStream is called with Servers if one of them runs JetStream. foreign is set for a nats-server. It may be nil.
	FoundJetStream func(foreign bool)
	// Renamed is called when the cluster gets another name.
	Renamed func(name string)
	// Answer answers Routes.Ask of another server, on a goroutine of its own. It may be nil.
	Answer func(question []byte) []byte
}

// Routes connects the servers of a cluster. It applies the effects of its Mesh.
type Routes struct {
	conns            link.Set[*dialect] // conns.Mu guards the last group, too
	registry         *link.Registry
	group            *loop.Group
	current          atomic.Pointer[Options] // replaced as a whole by a reload
	limits           atomic.Pointer[loop.Limits]
	listener         *loop.Listener
	imports, exports atomic.Pointer[rule]
	bundles          bundles

	mesh    *Mesh
	started time.Time         // of the mesh; zero before Start
	silent  []string          // of the last count of servers
	members map[string]member // by name
}

// o returns the present options, which do not change.
func (r *Routes) o() *Options { return r.current.Load() }

func (r *Routes) set(o Options) {
	r.limits.Store(r.registry.Limits(o.WriteDeadline, !o.CloseSlow))
	r.current.Store(&o)
}

// rule limits the interest that crosses a route.
type rule struct{ r *account.Rules }

func newRule(p *account.SubjectPermission) *rule {
	if p == nil {
		return new(rule)
	}
	return &rule{(&account.Permissions{Subscribe: p}).Rules()}
}

// allows reports whether the interest of the other server counts. passes then decides about each message.
func (r *rule) allows(subject string) bool { return r.r == nil || r.r.MaySubscribe(subject, "") }

// passes reports whether a message may go to an interest that the rule allows.
func (r *rule) passes(subject []byte) bool { return r.r == nil || !r.r.DeniesSubscribe(subject, "") }

// asks reports whether the other server gets an interest of this one. The other server does not filter its messages
// by this rule, so a denied "a.*" also keeps "a.>" back.
func (r *rule) asks(subject string) bool {
	return r.r == nil || (r.allows(subject) && r.passes([]byte(subject)))
}

// Listen opens the port for routes. Start serves it.
func Listen(s *link.Registry, o Options, group *loop.Group) (*Routes, error) {
	port := max(o.Port, 0)
	address := net.JoinHostPort(o.Host, strconv.Itoa(port))
	ln, err := loop.Listen(address)
	if err != nil {
		return nil, fmt.Errorf("Error listening on router port: %d - %w", o.Port, err) //nolint:staticcheck // the text is the reference's
	}
	r := &Routes{registry: s, group: group, listener: ln}
	r.conns.Init()
	r.imports.Store(newRule(o.Import))
	r.exports.Store(newRule(o.Export))
	o.Self.Port = ln.Addr().Port
	o.Self.Lineage = fmt.Sprintf("%016x%s", time.Now().UnixNano(), o.Self.ID) // the oldest one sorts first
	r.announceLanes(&o)
	if n := group.LinkLoops(); n > 1 {
		o.Self.LinkLoops = n
	}
	r.set(o)
	r.mesh = NewMesh(o.MeshOptions, uint64(time.Now().UnixNano()))
	s.SetCluster(clusterView{r})
	if lanes := s.Lanes(); lanes != nil {
		lanes.UseRoutes(clusterView{r})
	}
	return r, nil
}

// Addr returns the address for routes.
func (r *Routes) Addr() *net.TCPAddr { return r.listener.Addr() }

// Start accepts routes and dials the servers in the configuration.
func (r *Routes) Start() error {
	log := r.registry.Config.Log
	log.Noticef("Cluster name is %s", r.o().Name)
	if r.o().Dynamic {
		log.Warnf("Cluster name was dynamically generated, consider setting one")
	}
	log.Noticef("Listening for route connections on %s", net.JoinHostPort(r.o().Host, strconv.Itoa(r.Addr().Port)))
	gate := descriptors.NewGate(descriptors.Servers, "Route", log.Warnf)
	err := r.listener.Serve(
		gate.Guard(func(fd int, peer netip.AddrPort) { r.adopt(fd, peer, nil) }, loop.CloseFD),
		func(err error, retry time.Duration) {
			log.Errorf("Temporary Route Accept Error (%v), sleeping %dms", err, retry.Milliseconds())
		})
	r.registry.WarnInsecure(nil, r.o().TLS, "routes")
	if err == nil {
		r.step(nil, func(m *Mesh, out []Effect) []Effect {
			r.started = time.Now()
			return m.Start(out)
		})
	}
	return err
}

// adopt opens a link on a loop.
func (r *Routes) adopt(fd int, peer netip.AddrPort, d *Dial) {
	open := func(c *loop.Conn) loop.Handler {
		t := &dialect{r: r, dial: d}
		l := r.registry.NewLink(c, peer, kind, codec.Route, t)
		c.SetLimits(r.limits.Load())
		r.conns.Add(l.ID(), l, t)
		if r.o().TLS != nil {
			r.secure(l, d)
		} else {
			r.startHandshake(l, t)
		}
		return l
	}
	var ok bool
	if d != nil {
		ok = r.group.AdoptLink(fd, r.group.NextID(), open)
	} else {
		ok = r.group.AdoptLinkAt(r.bundles.turn(peer.Addr()), fd, r.group.NextID(), open)
	}
	if !ok {
		loop.CloseFD(fd)
	}
}

// startHandshake begins the handshake of a route.
func (r *Routes) startHandshake(l *link.Link, t *dialect) {
	suffix := ""
	if t.dial != nil {
		suffix = " (" + t.dial.Address + ")"
	}
	l.Noticef("Route connection created%s", suffix)
	wait := r.o().AuthTimeout
	why := link.AuthenticationTimeout
	text := string(link.AuthenticationTimeout)
	if t.dial != nil || r.o().User == "" {
		wait = r.o().PingInterval * time.Duration(r.o().MaxPingsOut+1)
		why = link.StaleConnection
		text = ""
	}
	if t.dial != nil && t.dial.lost {
		wait = min(wait, dial.Patience+r.o().AuthTimeout)
	}
	l.Dispatcher.Loop.AfterFunc(&t.timer, wait, func() {
		if t.joined.Load() == nil {
			l.Refuse(why, text)
		}
	})
	t.Opened(l)
}

// secure begins a TLS handshake. Both sides show a certificate.
func (r *Routes) secure(l *link.Link, d *Dial) {
	side := r.o().TLS
	if d != nil {
		side = r.clientTLS(d)
	}
	l.Conn.StartTLS(side, l.Peer.Addr(), nil)
}

// serverName returns the name that the certificate of a server must have. A server that is known by
// its address alone has a name of the configuration.
func (r *Routes) serverName(host string) string {
	if net.ParseIP(host) == nil {
		return host
	}
	for _, u := range r.o().Routes {
		if name := u.Hostname(); net.ParseIP(name) == nil {
			return name
		}
	}
	return host
}

// Secured implements link.Dialect.
func (t *dialect) Secured(l *link.Link) {
	if l.RecheckCertificate(t.r.o().TLS) && (t.dial != nil || l.CheckKnownHost(t.r.o().Known)) {
		t.r.startHandshake(l, t)
	}
}

// step gives an event to the mesh and applies the effects. at is the link whose loop calls, or
// nil.
func (r *Routes) step(at *link.Link, event func(m *Mesh, out []Effect) []Effect) {
	r.conns.Mu.Lock()
	out := event(r.mesh, nil)
	r.conns.Mu.Unlock()
	for i := range out {
		e := &out[i]
		switch e.Do {
		case Connect:
			r.conns.Attempt(func() { r.dial(e.Dial, e.After) })
			continue
		case lookUp:
			r.conns.Attempt(func() { r.lookup(e.Text, e.After) })
			continue
		case reviewLater:
			r.conns.Attempt(func() {
				if r.conns.Pause(e.After) {
					r.step(nil, (*Mesh).reviewNames)
				}
			})
			continue
		case URLs:
			r.announceURLs()
			continue
		case Neighbour:
			r.registry.Supercluster().Discover(e.Text, e.URLs, e.Login)
			continue
		case Rename:
			r.registry.Config.Log.Noticef("Cluster name updated to %s", e.Text)
			r.o().Renamed(e.Text)
			continue
		}
		switch l, t := r.conns.Find(e.Link); {
		case l == nil:
		case l == at:
			r.apply(l, t, e)
		default:
			l.Dispatcher.Loop.Post(func() { r.apply(l, t, e) })
		}
	}
}

// apply applies an effect on the loop of the effect's link.
func (r *Routes) apply(l *link.Link, t *dialect, e *Effect) {
	switch e.Do {
	case Send:
		l.Send(e.Bytes)
	case Refuse:
		l.Refuse(e.Reason, e.Text)
	case Join:
		r.join(l, t, e.Route)
	case Compress:
		t.bundling.compression = e.Text
		l.StartCompression(e.Text, r.o().Thresholds)
	case ResendInterest:
		l.ResendInterest()
	case Hold:
		l.Hold()
	case Release:
		l.Release()
	case LogError:
		l.Errorf("%s", e.Text)
	case logWarning:
		l.Warnf("%s", e.Text)
	case LogDebug:
		l.Debugf("%s", e.Text)
	}
}

// join makes a route carry interest and messages.
func (r *Routes) join(l *link.Link, t *dialect, j *Joined) {
	suffix := ""
	if j.Account != "" {
		acc := r.registry.Config.Account(j.Account)
		if acc == nil {
			r.conns.Attempt(func() { r.registry.FetchAccount(j.Account) }) // the other server dials again
			l.Refuse(link.MissingAccount, fmt.Sprintf("Unable to lookup account %q: account missing", j.Account))
			return
		}
		l.BelongTo(acc)
		suffix = fmt.Sprintf(" for account %q", j.Account)
	}
	t.joined.Store(j)
	l.Neighbour = &delivery.Neighbour{Kind: delivery.KindRoute, Name: j.Peer.Name, Traces: j.Peer.Proto >= wire.ProtoTracing, ID: l.Conn.ID(),
		StreamTags: j.Peer.StreamTags, Replicates: j.Peer.PeerProtocol != 0, KnowsMarksAndReports: j.Peer.GroupsOnly}
	l.Dispatcher.Loop.Cancel(&t.timer)
	l.StartPing(r.o().PingInterval, r.o().MaxPingsOut)
	if r.registry.Supercluster() != nil {
		l.OnMessage = r.registry.TakeReply
	}
	l.Debugf("Registering remote route %q%s", j.Peer.ID, suffix)
	r.track(l, j)
	l.Ready()
	l.Debugf("Sent local subscriptions to route")
	t.offerBundle(l, bundleDelay)
	lanes := r.registry.Lanes()
	if lanes != nil {
		lanes.RoutesChanged()
	}
	if announced := j.Peer.PeerProtocol != 0; announced || lanes != nil { // the route of the system account is rarely busy
		l.StartRelay(link.CostRoute, announced && j.Carries(r.registry.SystemAccount()))
	}
}

// closed logs the end of a route, and tells the mesh.
func (r *Routes) closed(l *link.Link, t *dialect, why link.Reason) {
	l.Dispatcher.Loop.Cancel(&t.timer)
	if j := t.joined.Load(); j != nil {
		l.Noticef("Router connection closed: %s - Remote: %s, Host: %s", why, j.Peer.Name, addressOf(j.Peer.IP))
	} else {
		l.Noticef("Router connection closed: %s", why)
	}
	r.conns.Remove(l)
	r.step(nil, func(m *Mesh, out []Effect) []Effect {
		if t.dial != nil && !t.opened { // the TLS handshake has failed
			return m.Failed(t.dial, out)
		}
		if c := m.links[l.ID()]; c != nil {
			c.dead = l.Condemned()
		}
		return m.Closed(l.ID(), out)
	})
}

// lookup finds the addresses of a name in the configuration after a pause.
func (r *Routes) lookup(address string, after time.Duration) {
	if !r.conns.Pause(after) {
		return
	}
	r.conns.Mu.Lock()
	attempt, wanted := r.mesh.lookupWanted(address)
	r.conns.Mu.Unlock()
	if !wanted {
		return
	}
	all, err := r.registry.Dialer.Lookup(r.conns.Life, address)
	if err != nil {
		r.report(&Dial{attempt: attempt}, false, err)
	}
	var dns *net.DNSError
	answered := err == nil || (errors.As(err, &dns) && dns.IsNotFound)
	r.step(nil, func(m *Mesh, out []Effect) []Effect { return m.resolved(address, all, answered, out) })
}

// dial connects to another server after a pause.
func (r *Routes) dial(d *Dial, after time.Duration) {
	if !r.conns.Pause(after) {
		return
	}
	r.conns.Mu.Lock()
	wanted := r.mesh.Wanted(d)
	itself := slices.Sorted(maps.Keys(r.mesh.itself))
	r.conns.Mu.Unlock()
	if !wanted {
		return
	}
	if d.search {
		itself = nil
	}
	r.registry.FetchAccount(d.Account)
	r.registry.Config.Log.Debugf("Trying to connect to route on %s (%s)", d.Address, d.target())
	c, where, err := r.registry.Dialer.Dial(r.conns.Life, d.target(), dial.Timeout, itself...)
	if err == nil {
		d.forwarded = r.forwarded(c)
		var fd int
		var peer netip.AddrPort
		if fd, peer, err = loop.Descriptor(c); err == nil {
			if !d.Explicit {
				d.at = where.At
			}
			r.adopt(fd, peer, d)
			return
		}
	}
	quiet := errors.Is(err, dial.ErrItself)
	r.step(nil, func(m *Mesh, out []Effect) []Effect {
		quiet = quiet || m.spare(d)
		return m.Failed(d, out)
	})
	r.report(d, quiet, err)
}

// forwarded returns the value for Dial.forwarded.
func (r *Routes) forwarded(c net.Conn) bool {
	from, _ := c.LocalAddr().(*net.TCPAddr)
	to, _ := c.RemoteAddr().(*net.TCPAddr)
	return from != nil && to != nil && (to.Port != r.Addr().Port || (!to.IP.IsLoopback() && !to.IP.Equal(from.IP)))
}

// report logs a failed attempt. It is an error if the configuration wants one now, unless quiet is set.
func (r *Routes) report(d *Dial, quiet bool, err error) {
	log := r.registry.Config.Log.Debugf
	reports := r.o().ErrorReports
	if d.lost {
		reports = r.o().LostErrorReports
	}
	if !quiet && dial.ReportDue(d.attempt+1, reports) && r.conns.Life.Err() == nil {
		log = r.registry.Config.Log.Errorf
	}
	log("Error trying to connect to route (attempt %d): %v", d.attempt+1, err)
}

// announceURLs tells clients where the other servers are.
func (r *Routes) announceURLs() {
	var urls, web, ids, gateways, leafs []string
	r.conns.Mu.Lock()
	if r.conns.StoppedLocked() { // the other servers are still there
		r.conns.Mu.Unlock()
		return
	}
	r.noteMembers(time.Now())
	streams, foreign := false, false
	for _, p := range r.mesh.Peers() {
		ids = append(ids, p.ID)
		if p.Lineage != "" {
			r.mesh.self.Lineage = min(r.mesh.self.Lineage, p.Lineage)
		}
		streams = streams || p.JetStream
		foreign = foreign || (p.JetStream && p.PeerProtocol == 0)
		if p.GatewayURL != "" {
			gateways = append(gateways, p.GatewayURL)
		}
		leafs = append(leafs, p.LeafNodeURLs...)
		if !r.o().NoAdvertise && !p.LameDuck {
			urls = append(urls, p.ConnectURLs...)
			web = append(web, p.WSConnectURLs...)
		}
	}
	r.conns.Mu.Unlock()
	r.registry.MembersChanged(link.Members{IDs: ids, Gateways: gateways, LeafNodes: leafs, WebSocket: web})
	r.o().Servers(ids)
	if tell := r.o().FoundJetStream; streams && tell != nil {
		tell(foreign)
	}
	r.o().URLs(urls, web)
}

func (r *Routes) password() string { return r.o().Password }

// Stop accepts no more routes and ends all attempts to connect. It must not be called on a loop.
func (r *Routes) Stop() {
	r.conns.Mu.Lock()
	r.mesh.Shutdown()
	r.conns.Mu.Unlock()
	r.registry.Detector.Stop()
	if !r.conns.Stop(r.listener) {
		return
	}
	if r.o().Self.LinkLoops > 1 {
		// The last barrier of a bundle passes two loops, which may be stopped next. Without it, the end of one connection would
		// make the other server drop the unread messages of all.
		written := make(chan struct{})
		r.registry.AfterTurns(func() { r.registry.AfterTurns(func() { close(written) }) })
		<-written
	}
	r.registry.Config.Log.Debugf("Route accept loop exiting..")
}
