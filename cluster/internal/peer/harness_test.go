package peer

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"peregrine/account"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/route"
	"peregrine/cluster/internal/wire"
	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/internal/seams/peers"
	"peregrine/internal/testworld/poll"
	"peregrine/loop"
	"peregrine/loop/gnet"
)

const patience = time.Minute

// A node is the cluster port of a server, with a handler that records all events and checks their order.
type node struct {
	t       *testing.T
	self    peers.Peer
	options route.Options
	routes  *route.Routes
	network *Network // nil without lanes
	stop    func()

	mu      sync.Mutex // guards the rest
	log     strings.Builder
	peers   map[peers.ServerID]peers.Peer
	frames  [peers.Lanes][][]byte
	rooms   [peers.Lanes]int
	closed  int
	answers [peers.Lanes]error // of Receive
}

type setup struct {
	self     peers.Peer
	noLanes  bool
	detached bool
	tick     time.Duration
	links    int // loops for links
	change   func(o *route.Options)
}

var processes atomic.Uint64

func start(t *testing.T, s setup) *node {
	t.Helper()
	n := &node{t: t, self: s.self, peers: map[peers.ServerID]peers.Peer{}}
	n.self.Name = fmt.Sprintf("n%03d", processes.Add(1))
	quit := make(chan struct{})
	hub := delivery.NewHub(delivery.HubConfig{Loops: 2 + s.links, LinkLoops: s.links, Log: n, Quit: quit})
	group, err := loop.NewGroup(loop.Config{Loops: 2 + s.links, LinkLoops: s.links, NewEngine: gnet.New, NoPolling: true,
		PartialMax: int(codec.LinkControlLineFor(4096)) + 1<<10,
		Start:      func(l *loop.Loop) { hub.NewDispatcher(l) }})
	if err != nil {
		t.Fatal(err)
	}
	registry := link.NewRegistry()
	registry.Set(link.Config{Hub: hub, Log: n, MaxControlLine: codec.LinkControlLineFor(4096), WriteDeadline: patience,
		Account: func(string) *delivery.Account { return nil }, Accounts: func() []*delivery.Account { return nil },
		CheckPassword: func(_ *loop.Conn, _ netip.AddrPort, configured, given string, done func(bool)) {
			go done(account.SamePassword(configured, given))
		}})
	if !s.noLanes {
		n.network = New(registry, group)
		n.network.timing = timing{pause: 5 * time.Millisecond, tick: cmp.Or(s.tick, patience)}
		if !s.detached {
			n.network.Attach(n.self, n)
		}
	}
	n.options = route.Options{Host: "127.0.0.1", Port: -1, AuthTimeout: patience, PingInterval: patience, MaxPingsOut: 2,
		WriteDeadline: patience,
		Servers:       func([]string) {}, URLs: func(_, _ []string) {}, Renamed: func(string) {},
		Name: "C", PoolSize: 2,
		Self: wire.RouteInfo{ServerInfo: wire.ServerInfo{ID: "P" + n.self.Name, Name: n.self.Name}, StreamTags: true, Status: true}}
	if s.change != nil {
		s.change(&n.options)
	}
	if n.routes, err = route.Listen(registry, n.options, group); err == nil {
		err = n.routes.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	n.stop = sync.OnceFunc(func() {
		close(quit)
		n.routes.Stop()
		if n.network != nil {
			n.network.Close()
		}
		group.Stop()
	})
	t.Cleanup(func() {
		n.stop()
		if t.Failed() {
			t.Logf("log of %s:\n%s", n.self.Name, n.log.String())
		}
	})
	return n
}

func server(id peers.ServerID, change ...func(*route.Options)) setup {
	return setup{self: peers.Peer{Server: id}, change: func(o *route.Options) {
		for _, f := range change {
			f(o)
		}
	}}
}

// to adds a route. login is "" or "user:password@".
func to(login string, n *node) func(*route.Options) {
	return func(o *route.Options) {
		u, err := url.Parse("nats://" + login + n.routes.Addr().String())
		if err != nil {
			n.t.Fatal(err)
		}
		o.Routes = append(o.Routes, u)
	}
}

func password(p string) func(*route.Options) {
	return func(o *route.Options) { o.User, o.Password = "u", p }
}

func (n *node) reload(change func(*route.Options)) {
	change(&n.options)
	n.routes.Reload(n.options)
}

func (n *node) with(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func (n *node) Noticef(f string, a ...any) { n.with(func() { fmt.Fprintf(&n.log, f+"\n", a...) }) }
func (n *node) Warnf(f string, a ...any)   { n.Noticef(f, a...) }
func (n *node) Errorf(f string, a ...any)  { n.Noticef("ERR "+f, a...) }
func (n *node) Debugf(f string, a ...any)  { n.Noticef(f, a...) }
func (n *node) Tracef(string, ...any)      {}

func (n *node) Connected(p peers.Peer) { n.with(func() { n.peers[p.Server] = p }) }

func (n *node) Room(_ peers.ServerID, lane peers.Lane) { n.with(func() { n.rooms[lane]++ }) }

func (n *node) Closed(peer peers.ServerID) {
	n.with(func() {
		if _, ok := n.peers[peer]; !ok {
			n.t.Errorf("Closed without Connected for server %d", peer)
		}
		delete(n.peers, peer)
		n.closed++
	})
}

func (n *node) Receive(from peers.ServerID, lane peers.Lane, frame []byte) (err error) {
	n.with(func() {
		if _, ok := n.peers[from]; !ok {
			n.t.Errorf("a frame of server %d, which is not connected", from)
		}
		if err = n.answers[lane]; err == nil {
			n.frames[lane] = append(n.frames[lane], bytes.Clone(frame))
		}
	})
	return err
}

// await waits until done, which runs under the node's lock, is true.
func (n *node) await(what string, done func() bool) {
	n.t.Helper()
	poll.Until(n.t, patience, n.self.Name+": "+what, func() (ok bool) {
		n.with(func() { ok = done() })
		return ok
	})
}

func (n *node) awaitLog(text string) {
	n.t.Helper()
	n.await("a log line with "+text, func() bool { return strings.Contains(n.log.String(), text) })
}

// meet waits until a frame has crossed between each two nodes, in both directions.
func meet(nodes ...*node) {
	for _, a := range nodes {
		for _, b := range nodes {
			a.t.Helper()
			if a != b {
				frame := fmt.Appendf([]byte{1, 1}, "%d", processes.Add(1))
				b.await("a frame of "+a.self.Name, func() bool {
					a.network.Send(b.self.Server, peers.LaneRequests, frame)
					got := b.frames[peers.LaneRequests]
					return len(got) > 0 && bytes.Equal(got[len(got)-1], frame)
				})
			}
		}
	}
}

// A raw is a connection to a cluster port whose bytes the test writes.
type raw struct {
	net.Conn
	t      *testing.T
	reader *bufio.Reader
	info   string
}

func dialRaw(n *node) *raw {
	n.t.Helper()
	c, err := net.Dial("tcp", n.routes.Addr().String())
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(patience))
	r := &raw{Conn: c, t: n.t, reader: bufio.NewReader(c)}
	r.info = r.line()
	return r
}

func (r *raw) line() string {
	line, _ := r.reader.ReadString('\n')
	return line
}

// ended reads until the server closes the connection.
func (r *raw) ended() {
	r.t.Helper()
	if _, err := io.Copy(io.Discard, r.reader); err != nil && strings.Contains(err.Error(), "timeout") {
		r.t.Fatal("the connection stays open")
	}
}

// request returns a valid CONNECT for a lane to n, from server 99.
func request(n *node, lane peers.Lane) connect {
	return connect{wire.Connect{User: "u", Password: "secret", Cluster: "C", Lang: wire.LaneLang},
		hello{Protocol: 1, Process: "raw", To: n.options.Self.ID, Server: 99, Name: "raw", Session: 1, Lane: lane}}
}

// ask sends a CONNECT with further bytes, and returns the answer.
func (r *raw) ask(c connect, more ...byte) string {
	_, _ = r.Write(append(codec.AppendConnect(nil, encode(c)), more...))
	return r.line()
}

func rawSession(n *node, number uint64) (lanes [peers.Lanes]*raw) {
	n.t.Helper()
	for lane := range peers.Lanes {
		c := request(n, lane)
		c.Hello.Session, lanes[lane] = number, dialRaw(n)
		if answer := lanes[lane].ask(c); !strings.HasPrefix(answer, answerVerb) {
			n.t.Fatalf("lane %d: %q", lane, answer)
		}
	}
	return lanes
}

// secured returns options for TLS with a new certificate, which is also the only trusted one.
func secured(t *testing.T) func(*route.Options) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(leaf)
	return func(o *route.Options) {
		o.TLS = &loop.TLS{Timeout: patience, Config: &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
			RootCAs: pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert}}
	}
}
