package leaf

import (
	"cmp"
	"crypto/tls"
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
	"peregrine/cluster/internal/dial"
	"peregrine/cluster/internal/link"
	"peregrine/codec"
	"peregrine/internal/base/machine/descriptors"
	"peregrine/internal/base/nonce"
	"peregrine/internal/delivery"
	"peregrine/internal/seams/peers"
	"peregrine/loop"
)

// Options configure the leaf nodes of a server, and the servers whose leaf node it is.
type Options struct {
	Self              Info // describes this server
	Host              string
	Port              int // 0: leaf nodes cannot connect; -1: any free port
	Advertise         string
	NoAdvertise       bool // leaf nodes do not get the address of this server
	TLS               *loop.TLS
	WebTLS            *loop.TLS     // its Verify decides which leaf nodes may stay on the WebSocket port; nil: all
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
	Remotes           []*Remote
	TrustedProxies    []string // public keys; a reload ends the links that came through other proxies
	PlainStreams      []string // accounts that use the hub's JetStream without naming its domain
	SessionDomain     string   // the JetStream domain that stores MQTT sessions; "": that of this server

	// ErrorReports and LostErrorReports are as in route.Options.
	ErrorReports, LostErrorReports int

	// Extender is only for package server. nil extends no JetStream.
	Extender peers.Extender
	// Authenticate decides about a leaf node. It calls done once, on any goroutine, unless the connection ends first.
	Authenticate func(link *loop.Conn, c *account.Client, done func(*account.Identity, error))
	// Review returns what a login that was valid under these options gives under the present ones: an identity, or nil if it is
	// refused. known is false if only another call of Authenticate can tell. It must not wait.
	Review func(c *account.Client, id *account.Identity) (now *account.Identity, known bool)
	// Event is called on the link's loop when a link is ready, and when it has ended because of why.
	Event func(x *link.Status, o *delivery.Origin, why link.Reason)
	// Cluster returns the name of this server's cluster, or the server's name without one.
	Cluster func() string
	// System returns the name of the system account.
	System func() string
	// MaxPayload returns the size of the largest message in an account.
	MaxPayload func(acc *delivery.Account) int32
}

// Remote is a hub whose leaf node this server is.
type Remote struct {
	URLs             []*url.URL
	Account          string // "": the global account
	Hub              bool   // this server is the hub, although it dials
	DenyImports      []string
	DenyExports      []string
	NoRandomize      bool
	TLS              *tls.Config                             // nil: TLS only if the hub asks for it
	CheckHub         func(tls.ConnectionState) error         // decides whether an open link may stay; it must not wait. nil: all may
	ReviewHub        func(tls.ConnectionState, func()) error // see loop.TLS.Review; only for package server
	TLSTimeout       time.Duration
	HandshakeFirst   bool
	Compression      string
	Thresholds       []time.Duration
	FirstInfoTimeout time.Duration
	DialTimeout      time.Duration
	Isolate          bool
	RequestIsolation bool
	IgnoreDiscovered bool
	WebCompression   bool            // offer to compress WebSocket frames
	WebNoMasking     bool            // ask for WebSocket frames without masks
	Proxy            *dial.HTTPProxy // nil: none
	// Migrate moves the leaders of the account's streams to other servers when the link is down for MigrateDelay.
	Migrate      bool
	MigrateDelay time.Duration
	Login        string // identifies the credentials: the name of their file, or a public key
	// Credentials reads the JWT and the key of the user, before each attempt to connect. Both may be
	// missing. nil: there are none.
	Credentials func() (jwt string, key nkeys.KeyPair, err error)

	addresses *addresses // guarded by Nodes.conns.Mu
}

// key identifies the remote over reloads.
func (r *Remote) key() string {
	return fmt.Sprint(r.URLs, " ", r.account(), " ", r.Login)
}

func (r *Remote) account() string {
	if r.Account == "" {
		return account.Global
	}
	return r.Account
}

// Nodes are the leaf nodes of a server, and its links to hubs.
type Nodes struct {
	conns    link.Set[*dialect] // conns.Mu guards the last group, too
	registry *link.Registry
	options  atomic.Pointer[Options]
	group    *loop.Group
	listener *loop.Listener // nil: leaf nodes cannot connect
	limits   *loop.Limits

	peers    *leafPeers
	loops    map[string]string    // for each account, the subject that reveals loops
	remotes  map[string]*Remote   // by key; a reload replaces them
	lostAt   map[string]time.Time // by key, see Stranded
	others   leafURLs             // of the other servers of this cluster
	siblings []string             // see siblings.go; replaced as a whole

	refusals map[refusalKey]refusal // the message sizes at which other servers have closed a link
}

// leafURLs are addresses for leaf nodes, "host:port", sorted.
type leafURLs struct{ plain, web []string }

func (n *Nodes) o() *Options { return n.options.Load() }

// Listen opens the port for leaf nodes, if there is one. Start serves it.
func Listen(s *link.Registry, o Options, group *loop.Group) (*Nodes, error) {
	n := &Nodes{
		registry: s, group: group, limits: s.Limits(o.WriteDeadline, !o.CloseSlow),
		peers: newLeafPeers(), loops: make(map[string]string), remotes: make(map[string]*Remote),
	}
	n.conns.Init()
	n.options.Store(&o)
	s.ShareClusterInterest()
	s.WatchMembers(memberWatcher{n})
	if o.Port == 0 {
		return n, nil
	}
	ln, err := loop.Listen(net.JoinHostPort(o.Host, strconv.Itoa(max(o.Port, 0))))
	if err != nil {
		return nil, fmt.Errorf("Error listening on leafnode port: %d - %w", o.Port, err) //nolint:staticcheck // the text is the reference's
	}
	n.listener = ln
	self := &o.Self
	self.Host, self.Port = dial.Announced(o.Host, ln.Addr().Port, o.Advertise)
	self.IP = net.JoinHostPort(self.Host, strconv.Itoa(self.Port))
	if !o.NoAdvertise {
		self.URLs = []string{self.IP}
	}
	n.options.Store(&o)
	return n, nil
}

// Addr returns the address for leaf nodes, or nil.
func (n *Nodes) Addr() *net.TCPAddr {
	if n.listener == nil {
		return nil
	}
	return n.listener.Addr()
}

// Start accepts leaf nodes and dials the hubs.
func (n *Nodes) Start() error {
	log := n.registry.Config.Log
	if n.listener != nil {
		log.Noticef("Listening for leafnode connections on %s", net.JoinHostPort(n.o().Host, strconv.Itoa(n.listener.Addr().Port)))
		gate := descriptors.NewGate(descriptors.Clients, "Leafnode", log.Warnf).Within(n.group.Memory())
		n.listener.Within(n.group.Memory())
		err := n.listener.Serve(
			gate.Guard(func(fd int, peer netip.AddrPort) { n.adopt(fd, peer, nil) }, loop.CloseFD),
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
func (n *Nodes) warn() {
	if slices.ContainsFunc(n.o().Remotes, func(r *Remote) bool { return r.TLS != nil && r.TLS.InsecureSkipVerify }) {
		n.registry.Config.Log.Warnf("TLS certificate chain and hostname of solicited leafnodes will not be verified. DO NOT USE IN PRODUCTION!")
	}
}

// follow replaces the remotes, and connects to new ones.
func (n *Nodes) follow(remotes []*Remote) {
	n.conns.Mu.Lock()
	defer n.conns.Mu.Unlock()
	before := n.remotes
	n.remotes = make(map[string]*Remote)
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
		n.conns.AttemptLocked(func() { n.dial(r, 0, n.o().ErrorReports) })
	}
}

// Reload applies new options. Host and Port stay. Links that use a removed remote end, and all links if the use
// of TLS or compression has changed; they come back with the new settings.
func (n *Nodes) Reload(o Options) {
	old := n.o()
	o.Host = old.Host
	o.Port = old.Port
	o.Self.Host = old.Self.Host
	o.Self.Port = old.Self.Port
	o.Self.IP = old.Self.IP
	o.Self.URLs = old.Self.URLs
	n.options.Store(&o)
	n.warn()
	n.follow(o.Remotes)
	again := (old.TLS == nil) != (o.TLS == nil) || old.Compression != o.Compression
	for l, t := range n.conns.All() {
		l.Dispatcher.Loop.Post(func() {
			if (t.dial == nil && again) || (t.dial != nil && t.outdated()) {
				l.Close(link.ClientClosed)
				return
			}
			if l.Who != nil && l.Who.ProxyKey != "" && !slices.Contains(o.TrustedProxies, l.Who.ProxyKey) {
				l.Refuse(proxyNotTrusted, "Authorization Violation")
			}
			if l.ReviewCertificate(t.trust()) {
				t.recheckLogin(l)
			}
			t.sendExtras(l)
			t.renewLimit(l)
		})
	}
}

// proxyNotTrusted ends the link of a leaf node whose proxy has left the configuration.
const proxyNotTrusted link.Reason = "Proxy Not Trusted"

// outdated reports whether the remote was removed, has another compression, has got TLS or has lost its ca_file since this server
// has dialled.
func (t *dialect) outdated() bool {
	was, now := t.dial.remote, t.n.settings(t.dial.remote)
	return now == nil || now.Compression != was.Compression || (now.TLS != nil && was.TLS == nil) ||
		(was.hasAuthorities() && !now.hasAuthorities())
}

func (r *Remote) hasAuthorities() bool { return r.TLS != nil && r.TLS.RootCAs != nil }

// trust returns the present settings that decide about the certificate of the other server, or nil.
func (t *dialect) trust() *loop.TLS {
	switch {
	case t.web:
		return t.n.o().WebTLS
	case t.dial == nil:
		return t.n.o().TLS
	}
	if now := t.n.settings(t.dial.remote); now != nil {
		return &loop.TLS{Config: now.TLS, Verify: now.CheckHub, Review: now.ReviewHub}
	}
	return nil
}

// settings returns the present settings of a remote, or nil if a reload has removed it. If another reload has added it again,
// it is a new remote, which is dialled by itself.
func (n *Nodes) settings(r *Remote) *Remote {
	n.conns.Mu.Lock()
	defer n.conns.Mu.Unlock()
	if now := n.remotes[r.key()]; now != nil && now.addresses == r.addresses {
		return now
	}
	return nil
}

// adopt opens a link on a loop.
func (n *Nodes) adopt(fd int, peer netip.AddrPort, d *dialAttempt) {
	ok := n.group.AdoptLink(fd, n.group.NextID(), func(c *loop.Conn) loop.Handler {
		t := &dialect{n: n, dial: d}
		l := n.newLink(c, peer, t)
		t.Opened(l)
		if d != nil && n.settings(d.remote) == nil { // since this server has dialled
			l.Dispatcher.Loop.Post(func() { l.Close(link.ClientClosed) })
		}
		return l
	})
	if !ok {
		loop.CloseFD(fd)
	}
}

// info returns the line about this server.
func (n *Nodes) info() Info {
	i := n.o().Self
	n.conns.Mu.Lock()
	if i.URLs = slices.Concat(i.URLs, n.others.plain); i.URLs == nil && n.o().NoAdvertise {
		i.URLs = []string{} // a leaf node of an older Peregrine takes INFO without this member for the wrong port
	}
	i.WSConnectURLs = slices.Concat(i.WSConnectURLs, n.others.web)
	n.conns.Mu.Unlock()
	i.Cluster, i.Compression = n.cluster(), n.o().Compression
	i.AuthRequired, i.InfoOnConnect = true, true
	return i
}

func (n *Nodes) cluster() string { return n.o().Cluster() }

func (n *Nodes) account(name string) *delivery.Account {
	name = cmp.Or(name, account.Global)
	return n.registry.Config.Account(name)
}

func (n *Nodes) system(acc *delivery.Account) bool { return acc.Name == n.o().System() }

// deniedStreamSubjects returns the subjects of JetStream that do not cross a link.
func (n *Nodes) deniedStreamSubjects(acc *delivery.Account, a answer) []string {
	switch {
	case n.system(acc):
		return streamSystemSubjects
	case a.Shared || slices.Contains(n.o().PlainStreams, acc.Name):
		return nil
	}
	return streamSubjects
}

// localStreamSubjects returns the subject of this server's domain. Requests for that domain do not leave the server.
func (n *Nodes) localStreamSubjects(domain string) []string {
	if own := n.o().Self.Domain; n.o().Self.JetStream && own != "" && own != domain {
		return []string{"$JS." + own + ".API.>"}
	}
	return nil
}

// sharesDomain reports whether nats-server would make one JetStream of this server and another one with the same system account.
// streams tells whether the other server runs JetStream.
func (n *Nodes) sharesDomain(domain string, streams bool) bool {
	o := n.o()
	both := (o.Self.JetStream && streams) || (domain != "" && (o.Self.JetStream || streams))
	return both && domain == o.Self.Domain && len(o.PlainStreams) == 0
}

// loopSubject returns the subject that reveals loops: a server that receives its own loop subject is
// connected with itself.
func (n *Nodes) loopSubject(acc *delivery.Account) string {
	n.conns.Mu.Lock()
	defer n.conns.Mu.Unlock()
	s := n.loops[acc.Name]
	if s == "" {
		s = loopPrefix + nonce.New() + nonce.New()[:7]
		n.loops[acc.Name] = s
	}
	return s
}

func (n *Nodes) register(id link.ID, p leafPeer) (old link.ID, replaces, looped bool) {
	n.conns.Mu.Lock()
	defer n.conns.Mu.Unlock()
	return n.peers.add(id, p)
}

func (n *Nodes) forget(id link.ID) {
	n.conns.Mu.Lock()
	defer n.conns.Mu.Unlock()
	n.peers.remove(id)
}

// close ends another link.
func (n *Nodes) close(id link.ID, why link.Reason, text string) {
	if l, _ := n.conns.Find(id); l != nil {
		l.Dispatcher.Loop.Post(func() { l.Refuse(why, text) })
	}
}

// closed forgets a link. If this server has dialled, it does so again.
func (n *Nodes) closed(t *dialect, l *link.Link) {
	if t.dial != nil && t.joined.Load() == nil {
		n.registry.Dialer.Failed(t.dial.At)
	}
	own := t.dial != nil && n.ownCluster(&t.handshake.info)
	n.conns.Mu.Lock()
	if own && t.dial.remote.addresses.noteOwn(t.dial) {
		t.pause = 0 // the remote has addresses that may lead to a hub
	}
	n.conns.RemoveLocked(l)
	n.peers.remove(l.ID())
	if t.dial != nil {
		pause := n.o().Reconnect
		if l.Condemned() { // the hub is alive
			pause = min(pause, dial.Jitter)
		}
		n.conns.AttemptLocked(func() { n.dial(t.dial.remote, pause+t.pause, n.o().LostErrorReports) })
	}
	n.conns.Mu.Unlock()
}

// ownCluster reports whether an INFO line comes from this server or from another one of its cluster. Such a server is no hub.
func (n *Nodes) ownCluster(i *Info) bool {
	return i.ID == n.o().Self.ID || (i.Cluster != "" && i.Cluster == n.cluster())
}

// discovered takes the addresses that a hub advertises.
func (n *Nodes) discovered(r *Remote, i *Info) {
	if n.ownCluster(i) {
		return
	}
	hosts := i.URLs
	if strings.HasPrefix(r.URLs[0].Scheme, "ws") {
		hosts = i.WSConnectURLs
	}
	n.conns.Mu.Lock()
	defer n.conns.Mu.Unlock()
	r.addresses.discover(hosts)
}

// memberWatcher implements link.MemberWatcher for the leaf nodes.
type memberWatcher struct{ n *Nodes }

// MembersChanged implements link.MemberWatcher.
func (w memberWatcher) MembersChanged(m link.Members) {
	w.n.members(m.LeafNodes, m.WebSocket)
	w.n.renewSiblings(m.IDs)
	w.n.renewRefused()
}

// members takes the addresses of the other servers of this cluster. Leaf nodes get an INFO line after a change.
func (n *Nodes) members(urls, web []string) {
	self := n.o().Self
	now := leafURLs{without(urls, self.URLs), without(web, self.WSConnectURLs)}
	n.conns.Mu.Lock()
	changed := !slices.Equal(n.others.plain, now.plain) || !slices.Equal(n.others.web, now.web)
	n.others = now
	n.conns.Mu.Unlock()
	if !changed || n.listener == nil {
		return
	}
	update := n.info()
	line := update.line()
	for l, t := range n.conns.All() {
		l.Dispatcher.Loop.Post(func() {
			if t.dial == nil && t.joined.Load() != nil && !l.IsClosing() {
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
func (n *Nodes) Kick(id uint64) bool {
	l, t := n.conns.Find(link.ID(id))
	if l == nil || t.joined.Load() == nil {
		return false
	}
	return l.Dispatcher.Loop.Post(func() { l.Close(link.Kicked) })
}

// URLs returns the address that this server advertises for leaf nodes.
func (n *Nodes) URLs() []string { return n.o().Self.URLs }

// LameDuck accepts no more leaf nodes.
func (n *Nodes) LameDuck() {
	if n.listener != nil {
		n.listener.Close()
	}
}

// Stop accepts no more leaf nodes and ends all attempts to connect.
func (n *Nodes) Stop() { n.conns.Stop(n.listener) }

// Rename reconnects the links to hubs, because the hubs know the old name of this cluster.
func (n *Nodes) Rename() {
	for l, t := range n.conns.All() {
		if t.dial != nil {
			l.Dispatcher.Loop.Post(func() { l.Close(link.ClusterNameConflict) })
		}
	}
}

// newLink returns the handler of a new connection.
func (n *Nodes) newLink(c *loop.Conn, peer netip.AddrPort, t *dialect) *link.Link {
	l := n.registry.NewLink(c, peer, leafKind, codec.LeafNode, t)
	if t.web {
		l.Transport = &webLeafTransport
	}
	l.Relays = false // a message of a leaf node uses the imports of its account here
	c.SetLimits(n.limits)
	n.conns.Add(l.ID(), l, t)
	return l
}
