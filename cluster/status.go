package cluster

import (
	"context"
	"crypto/x509"
	"net/netip"
	"time"

	"peregrine/delivery"
)

// Status describes a link for monitoring.
type Status struct {
	ID                   uint64
	RemoteID, RemoteName string
	Version              string // of the other server, if it has dialled
	Solicited            bool   // this server has dialled
	Configured           bool   // the other server is in the configuration
	Peer                 netip.AddrPort
	Opened, Active       time.Time
	RTT                  time.Duration
	Import, Export       *SubjectRule // of the other server
	Pending              int64
	InMsgs, OutMsgs      int64
	InBytes, OutBytes    int64
	NumSubs              int64
	Subs                 []Heard // only on request
	Account              string  // the account that the link belongs to
	User                 string  // that a leaf node has logged in as
	ProxyKey             string  // of the trusted proxy that a leaf node came through
	Spoke                bool    // the other server is the hub of this one
	Isolated             bool    // the other server is not told the interest of other leaf nodes
	Compression          string
	WebSocket            bool             // the lines are in frames of WebSocket
	TLS                  *LinkTLS         // nil: none
	Gateway              string           // name of the other cluster
	Accounts             []GatewayAccount // only on request, of links to other clusters
}

// LinkTLS is the result of the TLS handshake of a link.
type LinkTLS struct {
	Version, CipherSuite uint16
	Peer                 []*x509.Certificate
}

// GatewayAccount describes what another cluster knows or has told about an account.
type GatewayAccount struct {
	Name, Mode string
	Unwanted   int // subjects that the other cluster does not want
	Subs       []Heard
}

// Heard is an interest of the other server.
type Heard struct {
	Account, Subject, Queue string
}

// Status returns the routes that are ready, by id. It must not be called on a loop. subs also returns the
// interest of the other servers.
func (r *Routes) Status(subs bool) []Status {
	links := r.all()
	dialled := make(map[LinkID][2]bool, len(links))
	r.mu.Lock()
	for _, p := range r.mesh.peers {
		var pool [2]bool // the routes of a pool belong together: the server that has dialled one replaces each of them
		for _, t := range p.routes() {
			at := [2]bool{t.dial != nil, t.dial != nil && t.dial.Explicit}
			dialled[t.id] = at
			if t.account == "" {
				pool = [2]bool{pool[0] || at[0], pool[1] || at[1]}
			}
		}
		for _, t := range p.pool {
			if t != nil {
				dialled[t.id] = pool
			}
		}
	}
	r.mu.Unlock()
	all := make([]Status, 0, len(links))
	for _, l := range links {
		t := l.dialect.(*routeLink)
		j := t.joined.Load()
		if j == nil {
			continue
		}
		s := l.status()
		s.RemoteID, s.RemoteName, s.Account = j.Peer.ID, j.Peer.Name, j.Account
		s.Solicited, s.Configured = dialled[t.id(l)][0], dialled[t.id(l)][1]
		s.Import, s.Export = j.Peer.Import, j.Peer.Export
		if subs {
			s.Subs = l.heardSubs(r.life)
		}
		all = append(all, s)
	}
	return all
}

// Status returns the links that are ready, by id. It must not be called on a loop. subs also returns the
// interest of the other servers.
func (n *LeafNodes) Status(subs bool) (all []Status) {
	for _, l := range n.all() {
		t := l.dialect.(*leafLink)
		if t.joined.Load() == nil {
			continue
		}
		s := t.status(l)
		if subs {
			s.Subs = l.heardSubs(n.life)
		}
		all = append(all, s)
	}
	return all
}

// OfLeafNode reports whether a subscription is that of a leaf node of this server.
func OfLeafNode(sub *delivery.Subscription) bool {
	c, ok := sub.Via.(*carrier)
	return ok && c.l.kind == leafKind
}

// status describes a link that is ready, without its interest.
func (t *leafLink) status(l *Link) Status {
	s, j := l.status(), t.joined.Load()
	s.RemoteName, s.Version, s.Account, s.Spoke, s.Isolated = j.name, j.version, j.acc.Name, !j.hub, j.isolated
	s.Solicited, s.User, s.ProxyKey = t.dial != nil, j.user, j.proxyKey
	s.WebSocket = t.web || t.dial != nil && t.dial.web()
	return s
}

// Status returns the links that are ready, by id. It must not be called on a loop. accounts also returns what the
// links know about accounts.
func (g *Gateways) Status(accounts bool) (all []Status) {
	for _, l := range g.all() {
		t := l.dialect.(*gatewayLink)
		j := t.joined.Load()
		if j == nil {
			continue
		}
		s := l.status()
		s.RemoteID, s.Gateway, s.Solicited = j.id, j.name, t.dial != nil
		g.mu.Lock()
		n := g.mesh.neighbours[j.name]
		s.Configured = t.dial != nil && n != nil && n.remote != nil
		g.mu.Unlock()
		if accounts {
			s.Accounts = l.gatewayAccounts(t, g.life)
		}
		all = append(all, s)
	}
	return all
}

// gatewayAccounts returns the accounts of a link, by name.
func (l *Link) gatewayAccounts(t *gatewayLink, life context.Context) []GatewayAccount {
	return ask(l, life, func() []GatewayAccount {
		byName := make(map[string]*GatewayAccount)
		for name, mode := range t.modes {
			byName[name] = &GatewayAccount{Name: name, Mode: mode}
		}
		for acc, guess := range t.guesses {
			guess.mu.Lock()
			byName[acc.Name].Unwanted = len(guess.unwanted)
			guess.mu.Unlock()
		}
		add := func(name string, i Interest) {
			if a := byName[name]; a != nil {
				a.Subs = append(a.Subs, Heard{name, i.Subject, i.Queue})
			}
		}
		for acc, c := range l.carriers {
			c.each(func(i Interest) { add(acc.Name, i) })
		}
		for name, told := range l.strange {
			for key := range told {
				i, _ := cutHeardKey(key)
				add(name, i)
			}
		}
		all := make([]GatewayAccount, 0, len(byName))
		for _, name := range sortedKeys(byName) {
			all = append(all, *byName[name])
		}
		return all
	})
}

// Lost returns the remotes that this server is not connected to.
func (n *LeafNodes) Lost() (lost []*LeafRemote) {
	connected := make(map[string]bool)
	for _, l := range n.all() {
		if t := l.dialect.(*leafLink); t.dial != nil && t.joined.Load() != nil {
			connected[t.dial.remote.key()] = true
		}
	}
	for _, r := range n.o().Remotes {
		if !connected[r.key()] {
			lost = append(lost, r)
		}
	}
	return lost
}

// status returns what all kinds of links have.
func (l *Link) status() Status {
	own := l.Conn.Loop()
	out, bytes := l.Conn.Sent()
	return Status{
		ID: l.Conn.ID(), Peer: l.Peer, Opened: l.Opened, Active: time.Now().Add(-time.Duration(own.Clock() - l.lastSeen.Load())), RTT: time.Duration(l.RTT.Load()),
		Pending: l.Conn.Pending(), InMsgs: l.InMsgs.Load(), InBytes: l.InBytes.Load(), OutMsgs: out, OutBytes: bytes,
		NumSubs: l.numSubs.Load(), Compression: l.Compression(), TLS: l.tls.Load(),
	}
}

// heardSubs returns the interest of the other server.
func (l *Link) heardSubs(life context.Context) []Heard {
	return ask(l, life, func() []Heard {
		all := make([]Heard, 0, l.numSubs.Load())
		for acc, c := range l.carriers {
			c.each(func(i Interest) { all = append(all, Heard{acc.Name, i.Subject, i.Queue}) })
		}
		return all
	})
}

// Traffic counts the messages of links.
type Traffic struct{ InMsgs, InBytes, OutMsgs, OutBytes int64 }

func (t *Traffic) add(l *Link) {
	out, bytes := l.Conn.Sent()
	t.InMsgs += l.InMsgs.Load()
	t.InBytes += l.InBytes.Load()
	t.OutMsgs += out
	t.OutBytes += bytes
}

// Traffic returns the sums over all links since the start.
func (s *Links) Traffic() Traffic {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.past
	for l := range s.all {
		t.add(l)
	}
	return t
}

// ask returns what f finds on the link's loop; nil if the loop or the server ends first.
func ask[T any](l *Link, life context.Context, f func() []T) []T {
	answer := make(chan []T, 1)
	if !l.Conn.Loop().Post(func() { answer <- f() }) {
		return nil
	}
	select {
	case all := <-answer:
		return all
	case <-life.Done():
		return nil
	}
}
