package route

import (
	"cmp"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strconv"
	"time"

	"peregrine/account"
	"peregrine/cluster/internal/dial"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
	"peregrine/internal/base/base62"
	"peregrine/internal/base/nonce"
)

// Mesh decides which routes a server has. It is a step function: each event appends effects,
// which the caller carries out in order. It has no clock, no socket and no goroutine, so a
// simulation can run many of them.
//
//	Start ─▶ Dial ─▶ Opened ─▶ Info ─▶ Join … Pong ─▶ Dial (the next of the pool)
//	          ▲                          │
//	          └── after a pause ◀── Closed, Failed
//
// A server that has dialled is responsible for dialling again.
type Mesh struct {
	o     MeshOptions
	self  wire.RouteInfo // INFO without the fields that differ between links
	rng   *rand.Rand
	links map[link.ID]*conn
	peers map[string]*peer // servers with at least one route, by id
	// dialling has the attempts under way, so that a server is not dialled twice at a time.
	dialling map[dialKey]bool
	itself   map[string]bool       // "ip:port" of the addresses that lead to this server
	found    map[string]string     // id of the server that has last answered at an address of the configuration
	names    map[string]*routeName // routes of the configuration with a host name, by "host:port"
	down     bool
	// reviewDue is set from the effect reviewLater until reviewNames.
	reviewDue bool
	balancer  *Dial // nil: no route is known to be a load balancer
	searches  int   // remaining reviews that dial the load balancer
}

// MeshOptions are the settings of routes.
type MeshOptions struct {
	Self           wire.RouteInfo // describes this server
	Name           string         // of the cluster
	Dynamic        bool           // the name was made up
	User, Password string         // expected from others, and sent to servers found by gossip
	ByCertificate  bool           // the certificate of a server that dials is its login; CONNECT needs no user
	Routes         []*url.URL
	PoolSize       int      // less than 1: no pool
	Accounts       []string // accounts with a route of their own
	ConnectRetries int
	Backoff        bool
	NoAdvertise    bool
	Compression    string // a mode; "": this server cannot compress
	Advertise      string // "host:port" for other servers; "": the listen address
	Gateways       bool   // there are links to other clusters
}

// Dial is a connection to make.
type Dial struct {
	Address        string // "host:port"
	User, Password string
	Account        string // the account that the route belongs to; "": it is one of the pool
	Explicit       bool   // the address is in the configuration
	gossip         byte
	ownLogin       bool // User and Password are those that this server expects from others
	attempt        int
	lost           bool   // there was a route
	at             string // "ip:port" of Address; "": the dialer chooses
	server         string // id of the server that has answered there
	forwarded      bool   // the address is not a listener of this machine with the port of this server
	search         bool   // it is made although the address has led to this server, and is not repeated if it does so again
}

type dialKey struct{ address, at, account string }

// key identifies an attempt. A name in the configuration has attempts for each of its addresses.
func (d *Dial) key() dialKey {
	if d.Explicit {
		return dialKey{d.Address, d.at, d.Account}
	}
	return dialKey{d.Address, "", d.Account}
}

// target returns the address to connect to.
func (d *Dial) target() string { return cmp.Or(d.at, d.Address) }

// conn is one connection.
type conn struct {
	id         link.ID
	solicited  bool  // this server has dialled
	dial       *Dial // to repeat when the route is lost; nil: this server does not dial again
	from       string
	nonce      string // of the last INFO of the accepting server; it names the connection at both ends
	dead       bool   // the detector has condemned the link, so a new one can open at once
	account    string
	slot       int
	peer       *peer // nil: not registered
	connected  bool  // the other server has sent a valid CONNECT
	login      wire.Connect
	confirmed  bool // the other server has answered after it got our INFO
	closing    bool
	mirrored   bool            // the other end is this server
	compressed bool            // the route is compressed
	held       *wire.RouteInfo // the route waits for the decision about another one, see decideHeld
}

// peer is another server of the cluster.
type peer struct {
	info   wire.RouteInfo // with its IP
	hash   string         // the server's name in reply subjects
	pool   []*conn        // by index; nil without pooling
	single *conn          // the only route without pooling
	pinned map[string]*conn
}

// routes returns all registered routes of the peer.
func (p *peer) routes() (all []*conn) {
	if p.single != nil {
		all = append(all, p.single)
	}
	for _, r := range p.pool {
		if r != nil {
			all = append(all, r)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.pinned)) {
		all = append(all, p.pinned[name])
	}
	return all
}

// shared returns the number of routes that carry several accounts.
func (p *peer) shared() int { return len(p.routes()) - len(p.pinned) }

func (p *peer) free() int { return slices.Index(p.pool, nil) }

// Action is the type of an Effect.
type Action uint8

const (
	Send           Action = iota // Bytes to Link
	Refuse                       // end Link because of Reason, after an -ERR line with Text if that is not empty
	Join                         // Link carries messages and interest from now on, see Route
	Connect                      // dial Dial after a pause of After
	Compress                     // compress Link with the mode Text from here on
	ResendInterest               // send all interest over Link again
	Hold                         // do not read Link
	Release                      // read Link again
	URLs                         // the URLs for clients have changed
	Rename                       // the cluster has the name Text now
	Neighbour                    // another cluster, Text, has servers at URLs
	TellCluster                  // never used; package cluster exports the name
	LogError                     // Text about Link; 0 is no link
	LogDebug
	lookUp      // find the addresses of "host:port" in Text after a pause of After
	logWarning  // Text about Link
	reviewLater // call reviewNames after a pause of After
)

// Effect is something that the caller of a Mesh has to do.
type Effect struct {
	Do     Action
	Link   link.ID
	Bytes  []byte
	Reason link.Reason
	Text   string
	Dial   *Dial
	After  time.Duration
	Route  *Joined
	URLs   []string
	Login  string // for Neighbour: identifies a login that the cluster has passed
}

// Joined describes a route that is ready.
type Joined struct {
	Peer    wire.RouteInfo
	Account string // the account that the route belongs to; "": see Carries
	own     int    // pool size of this server; 0 without pooling
	slot    int
	pinned  []string
	nonce   string
}

// Carries reports whether this server sends the interest of an account over the route.
func (j *Joined) Carries(account string) bool {
	switch {
	case j.Account != "":
		return account == j.Account
	case j.own == 0:
		return true
	}
	return !slices.Contains(j.pinned, account) && poolIndex(account, j.own) == j.slot
}

// poolIndex returns the index of the route that has the interest of an account.
func poolIndex(account string, size int) int {
	if size <= 1 {
		return 0
	}
	h := fnv.New32a()
	_, _ = h.Write([]byte(account))
	return int(h.Sum32() % uint32(size))
}

// dialsMax bounds the attempts under way to discovered servers.
const dialsMax = 1000

// NewMesh returns the mesh of one server. seed makes its random choices repeatable.
func NewMesh(o MeshOptions, seed uint64) *Mesh {
	m := &Mesh{
		rng: rand.New(rand.NewPCG(seed, 0)), links: make(map[link.ID]*conn), peers: make(map[string]*peer),
		dialling: make(map[dialKey]bool), itself: make(map[string]bool), names: make(map[string]*routeName), found: make(map[string]string),
	}
	m.setOptions(o)
	return m
}

func (m *Mesh) setOptions(o MeshOptions) {
	m.o = o
	o.Self.Lineage = cmp.Or(m.self.Lineage, o.Self.Lineage)
	m.self = o.Self
	m.self.Cluster = o.Name
	m.self.Dynamic = o.Dynamic
	m.self.AuthRequired = o.User != ""
	m.self.LeafOriginUnnamed = m.self.LeafOrigin
	m.self.PoolSize = max(o.PoolSize, 0)
	m.self.Compression = o.Compression
	if host, port, err := net.SplitHostPort(o.Advertise); err == nil {
		m.self.Host = host
		if n, _ := strconv.Atoi(port); n > 0 {
			m.self.Port = n
		}
		m.self.IP = "nats-route://" + net.JoinHostPort(host, strconv.Itoa(m.self.Port)) + "/"
	}
	if o.NoAdvertise {
		m.self.ConnectURLs, m.self.WSConnectURLs = nil, nil
	}
}

// Start dials the servers in the configuration.
func (m *Mesh) Start(out []Effect) []Effect {
	for _, u := range m.o.Routes {
		out = m.dialConfigured(dialOf(u), out)
	}
	return out
}

// dialOf converts a URL of the configuration.
func dialOf(u *url.URL) Dial {
	d := Dial{Address: u.Host, Explicit: true}
	if u.User != nil {
		d.User = u.User.Username()
		d.Password, _ = u.User.Password()
	}
	return d
}

// solicit dials a server for the pool and for each account with a route of its own.
func (m *Mesh) solicit(d Dial, after time.Duration, out []Effect) []Effect {
	out = m.dial(d, after, out)
	if m.o.PoolSize > 0 {
		for _, account := range m.o.Accounts {
			d.Account = account
			out = m.dial(d, after, out)
		}
	}
	return out
}

func (m *Mesh) dial(d Dial, after time.Duration, out []Effect) []Effect {
	if m.down || m.dialling[d.key()] || (m.itself[d.target()] && !d.search) || (d.Explicit && !m.listed(&d)) {
		return out
	}
	if !d.Explicit && len(m.dialling) >= dialsMax {
		return out
	}
	m.dialling[d.key()] = true
	return append(out, Effect{Do: Connect, Dial: &d, After: after})
}

// configured reports whether an address is in the configuration.
func (m *Mesh) configured(address string) bool {
	return slices.ContainsFunc(m.o.Routes, func(u *url.URL) bool { return u.Host == address })
}

// redial dials once more after a failure or a lost route.
func (m *Mesh) redial(d Dial, failed bool, out []Effect) []Effect {
	pause := time.Duration(m.rng.Int64N(int64(dial.Jitter)))
	if d.Explicit || failed {
		wait := m.retryPause(d.attempt)
		if failed && m.spare(&d) {
			wait = max(wait, min(dial.Backoff(d.attempt), sparePauseMax))
		}
		pause += wait
	}
	out = m.refreshName(&d, failed, out)
	if !d.Explicit && m.peers[d.server] == nil { // a name that a server has advertised may have other addresses now
		d.at = ""
	}
	if failed {
		if d.attempt++; !d.Explicit && d.attempt > m.o.ConnectRetries && (!d.lost || !m.lacks(&d)) {
			return out
		}
	} else {
		d.attempt = 0
		d.lost = true
	}
	return m.dial(d, pause, out)
}

// retryPause returns the pause after a number of failed attempts.
func (m *Mesh) retryPause(attempts int) time.Duration {
	if m.o.Backoff {
		return dial.Backoff(attempts)
	}
	return dial.Pause
}

// setLogin gives d the login that the configuration has now.
func (m *Mesh) setLogin(d *Dial) {
	for _, u := range m.o.Routes {
		if d.Explicit && u.Host == d.Address {
			now := dialOf(u)
			d.User, d.Password = now.User, now.Password
		}
	}
}

// outdated reports whether a reload has changed the login since an attempt to reach a discovered server began. That server may
// still accept the old login, but it has lost its access.
func (m *Mesh) outdated(d *Dial) bool {
	if !d.ownLogin || m.o.User == "" || m.o.ByCertificate || account.IsBcrypt(m.o.Password) {
		return false
	}
	return d.User != m.o.User || d.Password != m.o.Password
}

// endDial keeps a connection that this server has dialled from being dialled again.
func (m *Mesh) endDial(r *conn) {
	if r.peer == nil {
		delete(m.dialling, r.dial.key())
	}
	r.dial = nil
}

// Wanted reports whether an attempt is still useful when its pause is over. The login in the configuration may have
// changed meanwhile.
func (m *Mesh) Wanted(d *Dial) bool {
	m.setLogin(d)
	if !m.down && (!d.Explicit || m.listed(d)) && (d.Account == "" || slices.Contains(m.o.Accounts, d.Account)) {
		return true
	}
	delete(m.dialling, d.key())
	return false
}

// Failed handles an attempt that has reached no server at the address of d.
func (m *Mesh) Failed(d *Dial, out []Effect) []Effect {
	delete(m.dialling, d.key())
	return m.redial(*d, true, out)
}

// Opened begins the handshake on a new connection. d is nil if the other server has dialled.
// from is its address.
func (m *Mesh) Opened(id link.ID, d *Dial, from string, out []Effect) []Effect {
	r := &conn{id: id, dial: d, solicited: d != nil, from: from}
	m.links[id] = r
	if d == nil {
		return append(out, Effect{Do: Send, Link: id, Bytes: m.info(r).Line()})
	}
	if m.outdated(d) {
		m.endDial(r)
		return m.refuse(r, link.AuthenticationFailure, "", out)
	}
	r.account = d.Account
	c := wire.Connect{
		Echo: true, User: d.User, Password: d.Password, TLSRequired: m.self.TLSRequired, Headers: m.self.Headers,
		Name: m.self.ID, Cluster: m.o.Name, Dynamic: m.o.Dynamic, LeafOrigin: m.self.LeafOrigin, LeafOriginUnnamed: m.self.LeafOriginUnnamed,
	}
	return append(out, Effect{Do: Send, Link: id, Bytes: c.Line()})
}

// info returns the INFO for a route.
func (m *Mesh) info(r *conn) *wire.RouteInfo {
	i := m.self
	i.Nonce = base62.Random(nonce.Length, m.rng.Uint64) // no route signs it
	if r.solicited {
		i.Account = r.account
		i.GossipMode = r.dial.gossip
		if r.account == "" {
			i.PoolIndex = r.slot
		}
	} else {
		r.nonce = i.Nonce
	}
	return &i
}

// Closed handles the end of a connection, whichever server has closed it.
func (m *Mesh) Closed(id link.ID, out []Effect) []Effect {
	r := m.links[id]
	if r == nil {
		return out
	}
	delete(m.links, id)
	if r.dial != nil && r.peer == nil {
		delete(m.dialling, r.dial.key())
	}
	alone := r.peer != nil && r.peer.single == r
	if r.peer != nil {
		out = m.unregister(r, out)
	}
	if r.dial == nil {
		return out
	}
	if d := *r.dial; r.mirrored && !d.Explicit { // the name may have an address of another server, too
		d.at = ""
		return m.dial(d, 0, out)
	}
	if r.dead { // the other server is alive, and closes its end now
		d := *r.dial
		d.lost = true
		return m.dial(d, dial.Jitter/2+time.Duration(m.rng.Int64N(int64(dial.Jitter))), out)
	}
	out = m.redial(*r.dial, r.peer == nil, out)
	if alone && m.o.PoolSize > 0 { // a server that replaces the other one may have a pool
		for _, account := range m.o.Accounts {
			d := *r.dial
			d.Account = account
			out = m.redial(d, false, out)
		}
	}
	return out
}

// unregister removes a route from its peer.
func (m *Mesh) unregister(r *conn, out []Effect) []Effect {
	p := r.peer
	switch {
	case p.single == r:
		p.single = nil
	case r.account != "" && p.pinned[r.account] == r:
		delete(p.pinned, r.account)
	case r.account == "" && r.slot < len(p.pool) && p.pool[r.slot] == r:
		p.pool[r.slot] = nil
	default:
		return out // another route has taken the slot
	}
	out = m.startSearch(m.decideHeld(p, r, out))
	if len(p.routes()) == 0 {
		delete(m.peers, p.info.ID)
		out = append(out, Effect{Do: URLs})
		out = m.scheduleReview(out)
	}
	return out
}

// Shutdown ends all attempts to connect.
func (m *Mesh) Shutdown() { m.down = true }

// Peers returns the other servers, by id.
func (m *Mesh) Peers() (all []wire.RouteInfo) {
	for _, id := range slices.Sorted(maps.Keys(m.peers)) {
		all = append(all, m.peers[id].info)
	}
	return all
}

// addressOf returns "host:port" of a route's URL in INFO.
func addressOf(ip string) string {
	u, err := url.Parse(ip)
	if err != nil || u.Port() == "" {
		return ""
	}
	return u.Host
}

// completeIP returns where other servers reach the sender of an INFO.
func completeIP(i *wire.RouteInfo, from string) string {
	if i.IP != "" {
		return i.IP
	}
	return "nats-route://" + net.JoinHostPort(from, strconv.Itoa(i.Port)) + "/"
}
