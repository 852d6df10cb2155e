package cluster

import (
	"cmp"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/delivery"
	"peregrine/loop"
)

// LeafOptions configure the leaf nodes of a server, and the servers whose leaf node it is.
type LeafOptions struct {
	Self              LeafInfo // describes this server
	Host              string
	Port              int // 0: leaf nodes cannot connect; -1: any free port
	Advertise         string
	NoAdvertise       bool // leaf nodes are not told the address of this server
	TLS               *loop.TLS
	HandshakeFirst    bool          // TLS comes before INFO
	HandshakeFallback time.Duration // INFO comes first for leaf nodes that send nothing within this time; 0: never
	AuthTimeout       time.Duration
	PingInterval      time.Duration
	MaxPingsOut       int
	WriteDeadline     time.Duration
	CloseSlow         bool
	Compression       string // a mode; "": this server cannot compress
	Thresholds        []time.Duration
	MinVersion        string
	Isolate           bool
	Reconnect         time.Duration
	Remotes           []*LeafRemote
	TrustedProxies    []string // public keys; a reload ends the links that came through other proxies
	PlainStreams      []string // accounts that use the hub's JetStream without naming its domain

	// ErrorReports and LostErrorReports are as in RouteOptions.
	ErrorReports, LostErrorReports int

	// Authenticate decides about a leaf node. It calls done once, on any goroutine, unless the connection ends first.
	Authenticate func(link *loop.Conn, c *account.Client, done func(*account.Identity, error))
	// Event is called on the link's loop when a link is ready, and when it has ended because of why.
	Event func(x *Status, o *delivery.Origin, why Reason)
	// Cluster returns the name of this server's cluster, or the server's name without one.
	Cluster func() string
	// System returns the name of the system account.
	System func() string
	// MaxPayload returns the size of the largest message in an account.
	MaxPayload func(acc *delivery.Account) int32
}

// LeafRemote is a hub whose leaf node this server is.
type LeafRemote struct {
	URLs             []*url.URL
	Account          string // "": the global account
	Hub              bool   // this server is the hub, although it dials
	DenyImports      []string
	DenyExports      []string
	NoRandomize      bool
	TLS              *tls.Config // nil: TLS only if the hub asks for it
	TLSTimeout       time.Duration
	HandshakeFirst   bool
	Compression      string
	Thresholds       []time.Duration
	FirstInfoTimeout time.Duration
	DialTimeout      time.Duration
	Isolate          bool
	RequestIsolation bool
	IgnoreDiscovered bool
	WebCompression   bool       // offer to compress WebSocket frames
	WebNoMasking     bool       // ask for WebSocket frames without masks
	Proxy            *HTTPProxy // nil: none
	Login            string     // identifies the credentials: the name of their file, or a public key
	// Credentials reads the JWT and the key of the user, before each attempt to connect. Both may be
	// missing. nil: there are none.
	Credentials func() (jwt string, key nkeys.KeyPair, err error)

	addresses *addresses // guarded by LeafNodes.mu
}

// key identifies the remote over reloads.
func (r *LeafRemote) key() string {
	return fmt.Sprint(r.URLs, " ", r.account(), " ", r.Login)
}

func (r *LeafRemote) account() string {
	if r.Account == "" {
		return account.Global
	}
	return r.Account
}

// LeafNodes are the leaf nodes of a server, and its links to hubs.
type LeafNodes struct {
	connections // mu guards the last group, too
	links       *Links
	options     atomic.Pointer[LeafOptions]
	group       *loop.Group
	listener    *loop.Listener // nil: leaf nodes cannot connect
	limits      *loop.Limits

	peers   *leafPeers
	loops   map[string]string      // for each account, the subject that reveals loops
	remotes map[string]*LeafRemote // by key; a reload replaces them
	others  leafURLs               // of the other servers of this cluster
}

// leafURLs are addresses for leaf nodes, "host:port", sorted.
type leafURLs struct{ plain, web []string }

func (n *LeafNodes) o() *LeafOptions { return n.options.Load() }

// leafDial is one attempt to connect to a hub.
type leafDial struct {
	remote  *LeafRemote
	url     *url.URL
	address string // "host:port"
	reached        // the hub, or the proxy on the way
	jwt     string
	key     nkeys.KeyPair // nil: none
	name    string        // that the certificate of the hub must have
}

// ListenLeafNodes opens the port for leaf nodes, if there is one. Start serves it.
func (s *Links) ListenLeafNodes(o LeafOptions, group *loop.Group) (*LeafNodes, error) {
	n := &LeafNodes{
		links: s, group: group, limits: s.limits(o.WriteDeadline, !o.CloseSlow),
		peers: newLeafPeers(), loops: make(map[string]string), remotes: make(map[string]*LeafRemote),
	}
	n.init()
	n.options.Store(&o)
	s.passRoutesOn()
	s.leafNodes.Store(n)
	if o.Port == 0 {
		return n, nil
	}
	ln, err := loop.Listen(net.JoinHostPort(o.Host, strconv.Itoa(max(o.Port, 0))))
	if err != nil {
		return nil, fmt.Errorf("Error listening on leafnode port: %d - %w", o.Port, err) //nolint:staticcheck // the text is the reference's
	}
	n.listener = ln
	self := &o.Self
	self.Host, self.Port = announced(o.Host, ln.Addr().Port, o.Advertise)
	self.IP = net.JoinHostPort(self.Host, strconv.Itoa(self.Port))
	if !o.NoAdvertise {
		self.URLs = []string{self.IP}
	}
	n.options.Store(&o)
	return n, nil
}

// announced returns the address that other servers are told: the parts of advertise, else where this server listens.
func announced(host string, port int, advertise string) (string, int) {
	if h, p, err := net.SplitHostPort(advertise); err == nil {
		host = h
		if n, _ := strconv.Atoi(p); n > 0 {
			port = n
		}
	}
	if ip, err := netip.ParseAddr(host); err == nil && ip.IsUnspecified() {
		host = firstAddress(host)
	}
	return host, port
}

// firstAddress returns an address of this machine that others can reach, or host if there is none.
func firstAddress(host string) string {
	all, _ := net.InterfaceAddrs()
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			return n.IP.String()
		}
	}
	return host
}

// Addr returns the address for leaf nodes, or nil.
func (n *LeafNodes) Addr() *net.TCPAddr {
	if n.listener == nil {
		return nil
	}
	return n.listener.Addr()
}

// Start accepts leaf nodes and dials the hubs.
func (n *LeafNodes) Start() error {
	log := n.links.c.Log
	if n.listener != nil {
		log.Noticef("Listening for leafnode connections on %s", net.JoinHostPort(n.o().Host, strconv.Itoa(n.listener.Addr().Port)))
		err := n.listener.Serve(
			func(fd int, peer netip.AddrPort) { n.adopt(fd, peer, nil) },
			func(err error, retry time.Duration) {
				log.Errorf("Temporary Leafnode Accept Error (%v), sleeping %dms", err, retry.Milliseconds())
			})
		if err != nil {
			return err
		}
	}
	n.warn()
	n.follow(n.o().Remotes)
	return nil
}

// warn logs which certificates are not checked.
func (n *LeafNodes) warn() {
	if slices.ContainsFunc(n.o().Remotes, func(r *LeafRemote) bool { return r.TLS != nil && r.TLS.InsecureSkipVerify }) {
		n.links.c.Log.Warnf("TLS certificate chain and hostname of solicited leafnodes will not be verified. DO NOT USE IN PRODUCTION!")
	}
}

// follow replaces the remotes, and connects to new ones.
func (n *LeafNodes) follow(remotes []*LeafRemote) {
	n.mu.Lock()
	defer n.mu.Unlock()
	before := n.remotes
	n.remotes = make(map[string]*LeafRemote)
	for _, r := range remotes {
		key := r.key()
		n.remotes[key] = r
		if old := before[key]; old != nil {
			r.addresses = old.addresses
			continue
		}
		shuffle := rand.Shuffle
		if r.NoRandomize {
			shuffle = nil
		}
		r.addresses = newAddresses(r.URLs, shuffle)
		if !n.ended {
			n.dials.Go(func() { n.dial(r, 0, n.o().ErrorReports) })
		}
	}
}

// Reload applies new options. Host and Port stay. Links that use a removed remote end, and all links if the use
// of TLS or compression has changed; they come back with the new settings.
func (n *LeafNodes) Reload(o LeafOptions) {
	old := n.o()
	o.Host, o.Port = old.Host, old.Port
	o.Self.Host, o.Self.Port, o.Self.IP, o.Self.URLs = old.Self.Host, old.Self.Port, old.Self.IP, old.Self.URLs
	n.options.Store(&o)
	n.warn()
	n.follow(o.Remotes)
	again := (old.TLS == nil) != (o.TLS == nil) || old.Compression != o.Compression
	for _, l := range n.all() {
		t := l.dialect.(*leafLink)
		l.Dispatcher.Loop.Post(func() {
			if t.dial == nil && again || t.dial != nil && t.outdated() {
				l.Close(ClientClosed)
				return
			}
			if l.Who != nil && l.Who.ProxyKey != "" && !slices.Contains(o.TrustedProxies, l.Who.ProxyKey) {
				l.Refuse(proxyNotTrusted, "Authorization Violation")
			}
			if t.dial == nil {
				l.recheck(o.TLS)
			}
			t.tellExtras(l)
		})
	}
}

// proxyNotTrusted ends the link of a leaf node whose proxy has left the configuration.
const proxyNotTrusted Reason = "Proxy Not Trusted"

// outdated reports whether the remote was removed or has another compression since this server has dialled.
func (t *leafLink) outdated() bool {
	now := t.n.settings(t.dial.remote)
	return now == nil || now.Compression != t.dial.remote.Compression
}

// settings returns the present settings of a remote, or nil if a reload has removed it. If another reload has added it again,
// it is a new remote, which is dialled by itself.
func (n *LeafNodes) settings(r *LeafRemote) *LeafRemote {
	n.mu.Lock()
	defer n.mu.Unlock()
	if now := n.remotes[r.key()]; now != nil && now.addresses == r.addresses {
		return now
	}
	return nil
}

// adopt opens a link on a loop.
func (n *LeafNodes) adopt(fd int, peer netip.AddrPort, d *leafDial) {
	ok := n.group.AdoptLink(fd, n.group.NextID(), func(c *loop.Conn) loop.Handler {
		t := &leafLink{n: n, dial: d}
		l := n.newLink(c, peer, t)
		t.Opened(l)
		if d != nil && n.settings(d.remote) == nil { // since this server has dialled
			l.Dispatcher.Loop.Post(func() { l.Close(ClientClosed) })
		}
		return l
	})
	if !ok {
		loop.CloseFD(fd)
	}
}

// info returns the line about this server.
func (n *LeafNodes) info() LeafInfo {
	i := n.o().Self
	n.mu.Lock()
	i.URLs = slices.Concat(i.URLs, n.others.plain)
	i.WSConnectURLs = slices.Concat(i.WSConnectURLs, n.others.web)
	n.mu.Unlock()
	i.Cluster, i.Compression = n.cluster(), n.o().Compression
	i.AuthRequired, i.InfoOnConnect = true, true
	return i
}

func (n *LeafNodes) cluster() string { return n.o().Cluster() }

func (n *LeafNodes) account(name string) *delivery.Account {
	if name == "" {
		name = account.Global
	}
	return n.links.c.Account(name)
}

func (n *LeafNodes) system(acc *delivery.Account) bool { return acc.Name == n.o().System() }

// denied returns the subjects of JetStream that cross no link.
func (n *LeafNodes) denied(acc *delivery.Account) []string {
	switch {
	case n.system(acc):
		return streamSystemSubjects
	case slices.Contains(n.o().PlainStreams, acc.Name):
		return nil
	}
	return streamSubjects
}

// kept returns the subject of this server's domain. Requests for it do not leave the server.
func (n *LeafNodes) kept(domain string) []string {
	if own := n.o().Self.Domain; n.o().Self.JetStream && own != "" && own != domain {
		return []string{"$JS." + own + ".API.>"}
	}
	return nil
}

// sharesDomain reports whether nats-server would make one JetStream of this server and another one with the same system account.
// streams tells whether the other server runs JetStream.
func (n *LeafNodes) sharesDomain(domain string, streams bool) bool {
	o := n.o()
	both := o.Self.JetStream && streams || domain != "" && (o.Self.JetStream || streams)
	return both && domain == o.Self.Domain && len(o.PlainStreams) == 0
}

// loopSubject returns the subject that reveals loops: a server that is told its own one is
// connected with itself.
func (n *LeafNodes) loopSubject(acc *delivery.Account) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.loops[acc.Name]
	if s == "" {
		s = loopPrefix + newNonce() + newNonce()[:7]
		n.loops[acc.Name] = s
	}
	return s
}

func (n *LeafNodes) register(id LinkID, p leafPeer) (old LinkID, replaces, looped bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.peers.add(id, p)
}

func (n *LeafNodes) forget(id LinkID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.peers.remove(id)
}

// close ends another link.
func (n *LeafNodes) close(id LinkID, why Reason, text string) {
	if l := n.find(id); l != nil {
		l.Dispatcher.Loop.Post(func() { l.Refuse(why, text) })
	}
}

// closed forgets a link. If this server has dialled, it does so again.
func (n *LeafNodes) closed(t *leafLink, l *Link) {
	if t.dial != nil && t.joined.Load() == nil {
		n.links.dialer.failed(t.dial.at)
	}
	own := t.dial != nil && n.ownCluster(&t.shake.info)
	n.mu.Lock()
	if own && t.dial.remote.addresses.noteOwn(t.dial) {
		t.pause = 0 // the remote has addresses that may lead to a hub
	}
	delete(n.open, t.id(l))
	n.peers.remove(t.id(l))
	again := t.dial != nil && !n.ended
	if again {
		n.dials.Go(func() { n.dial(t.dial.remote, n.o().Reconnect+t.pause, n.o().LostErrorReports) })
	}
	n.mu.Unlock()
}

// ownCluster reports whether an INFO line comes from this server or from another one of its cluster. Such a server is no hub.
func (n *LeafNodes) ownCluster(i *LeafInfo) bool {
	return i.ID == n.o().Self.ID || i.Cluster != "" && i.Cluster == n.cluster()
}

// discovered takes over the addresses that a hub has told.
func (n *LeafNodes) discovered(r *LeafRemote, i *LeafInfo) {
	if n.ownCluster(i) {
		return
	}
	hosts := i.URLs
	if strings.HasPrefix(r.URLs[0].Scheme, "ws") {
		hosts = i.WSConnectURLs
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	r.addresses.discover(hosts)
}

// members follows the addresses of the other servers of this cluster. Leaf nodes hear of changes.
func (n *LeafNodes) members(urls, web []string) {
	self := n.o().Self
	now := leafURLs{without(urls, self.URLs), without(web, self.WSConnectURLs)}
	n.mu.Lock()
	changed := !slices.Equal(n.others.plain, now.plain) || !slices.Equal(n.others.web, now.web)
	n.others = now
	n.mu.Unlock()
	if !changed || n.listener == nil {
		return
	}
	news := n.info()
	line := news.line()
	for _, l := range n.all() {
		l.Dispatcher.Loop.Post(func() {
			if t := l.dialect.(*leafLink); t.dial == nil && t.joined.Load() != nil && !l.closing {
				l.Send(line)
			}
		})
	}
}

// without returns the addresses in urls that are not in own, sorted.
func without(urls, own []string) []string {
	var out []string
	for _, u := range urls {
		if !slices.Contains(own, u) {
			out = append(out, u)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// Kick closes a link that is ready. It returns false if there is none with that id.
func (n *LeafNodes) Kick(id uint64) bool {
	l := n.find(LinkID(id))
	if l == nil || l.dialect.(*leafLink).joined.Load() == nil {
		return false
	}
	return l.Dispatcher.Loop.Post(func() { l.Close(Kicked) })
}

// URLs returns the address for leaf nodes that other servers are told.
func (n *LeafNodes) URLs() []string { return n.o().Self.URLs }

// dial connects to a hub after a pause, and tries until that succeeds or a reload removes the remote.
func (n *LeafNodes) dial(r *LeafRemote, pause time.Duration, reports int) {
	log := n.links.c.Log
	for attempt := 1; n.pause(pause); attempt++ {
		if r = n.settings(r); r == nil {
			return
		}
		n.mu.Lock()
		u := r.addresses.next()
		d := &leafDial{remote: r, url: u, address: u.Host, name: r.addresses.serverName(u)}
		n.mu.Unlock()
		log.Debugf("Trying to connect as leafnode to remote server on %q", d.address)
		fd, peer, err := n.connect(d)
		if err == nil {
			n.adopt(fd, peer, d)
			return
		}
		if reportDue(attempt, reports) {
			log.Errorf("Error trying to connect as leafnode to remote server %q (attempt %d): %v", d.address, attempt, err)
		} else {
			log.Debugf("Error trying to connect as leafnode to remote server %q (attempt %d): %v", d.address, attempt, err)
		}
		pause = n.o().Reconnect + time.Duration(rand.Int64N(int64(n.o().Reconnect)+1))
	}
}

func (n *LeafNodes) connect(d *leafDial) (fd int, peer netip.AddrPort, err error) {
	if f := d.remote.Credentials; f != nil {
		if d.jwt, d.key, err = f(); err != nil {
			return 0, peer, err
		}
	}
	var c net.Conn
	if p := d.remote.Proxy; p != nil {
		c, d.reached, err = p.dial(n.life, n.links.dialer, d.address)
	} else {
		c, d.reached, err = n.links.dialer.dial(n.life, d.address, d.remote.DialTimeout)
	}
	if err != nil {
		return 0, peer, err
	}
	return loop.Descriptor(c)
}

// sign returns the credentials for a hub that has sent a nonce.
func (d *leafDial) sign(nonce string) (c LeafLogin, err error) {
	if d.key != nil {
		var sig []byte
		if sig, err = d.key.Sign([]byte(nonce)); err != nil {
			return c, err
		}
		c.Sig, c.JWT = base64.RawURLEncoding.EncodeToString(sig), d.jwt
		if c.JWT == "" {
			c.Nkey, err = d.key.PublicKey()
		}
	}
	if u := d.url.User; u != nil {
		c.User = u.Username()
		var has bool
		if c.Password, has = u.Password(); !has {
			c.Token = c.User
		}
	}
	return c, err
}

// side returns the settings of TLS with a hub.
func (r *LeafRemote) side(d *leafDial) *loop.TLS {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if r.TLS != nil {
		config = r.TLS.Clone()
	}
	if config.ServerName == "" {
		config.ServerName = d.name
	}
	return &loop.TLS{Config: config, Client: true, Timeout: cmp.Or(r.TLSTimeout, r.FirstInfoTimeout)}
}

// LameDuck accepts no more leaf nodes.
func (n *LeafNodes) LameDuck() {
	if n.listener != nil {
		n.listener.Close()
	}
}

// Stop accepts no more leaf nodes and ends all attempts to connect.
func (n *LeafNodes) Stop() { n.stop(n.listener) }
