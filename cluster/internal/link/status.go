package link

import (
	"context"
	"crypto/x509"
	"net/netip"
	"time"

	"peregrine/cluster/internal/wire"
	"peregrine/internal/delivery"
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
	Import, Export       *wire.SubjectRule // of the other server
	Pending              int64
	InMsgs, OutMsgs      int64
	InBytes, OutBytes    int64
	NumSubs              int64
	Subs                 []RemoteSub // only on request
	Account              string      // the account that the link belongs to
	User                 string      // the user of a leaf node
	ProxyKey             string      // of the trusted proxy that a leaf node came through
	Spoke                bool        // the other server is the hub of this one
	Isolated             bool        // the other server does not get the interest of other leaf nodes
	Compression          string
	WebSocket            bool             // the lines are in frames of WebSocket
	TLS                  *TLSState        // nil: none
	Gateway              string           // name of the other cluster
	Accounts             []GatewayAccount // only on request, of links to other clusters
}

// TLSState is the result of the TLS handshake of a link.
type TLSState struct {
	Version, CipherSuite uint16
	Peer                 []*x509.Certificate
}

// GatewayAccount describes the interest of another cluster in an account.
type GatewayAccount struct {
	Name, Mode string
	Subs       []RemoteSub
}

// RemoteSub is an interest of the other server.
type RemoteSub struct {
	Account, Subject, Queue string
}

// OfLeafNode reports whether a subscription belongs to a leaf node of this server.
func OfLeafNode(sub *delivery.Subscription) bool {
	fw, ok := sub.Via.(*Forwarder)
	return ok && fw.l.Traits.Type == TypeLeafNode && !fw.l.Traits.ToHub
}

// LeadsToHub reports whether the other server is the hub of this one. Package delivery asks the owner of an origin for it.
func (l *Link) LeadsToHub() bool { return l.Traits.ToHub }

// Status returns the fields that all kinds of links have.
func (l *Link) Status() Status {
	own := l.Conn.Loop()
	var t Traffic
	t.add(l)
	seen := l.lastSeen.Load()
	for _, data := range l.dataConns() {
		seen = max(seen, data.lastSeen.Load())
	}
	return Status{
		ID: l.Conn.ID(), Peer: l.Peer, Opened: l.Opened, Active: time.Now().Add(-time.Duration(own.Clock() - seen)),
		RTT:     time.Duration(l.RTT.Load()),
		Pending: l.Pending(), InMsgs: t.InMsgs, InBytes: t.InBytes, OutMsgs: t.OutMsgs, OutBytes: t.OutBytes,
		NumSubs: l.numSubs.Load(), Compression: l.Compression(), TLS: l.tls.Load(),
	}
}

// RemoteSubs returns the interest of the other server.
func (l *Link) RemoteSubs(life context.Context) []RemoteSub {
	return Query(l, life, func() []RemoteSub {
		all := make([]RemoteSub, 0, l.numSubs.Load())
		for acc, fw := range l.forwarders {
			fw.Each(func(i Interest) { all = append(all, RemoteSub{acc.Name, i.Subject, i.Queue}) })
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
	for _, data := range l.dataConns() {
		t.add(data)
	}
}

// Traffic returns the sums over all links since the start.
func (s *Registry) Traffic() Traffic {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.past
	for l := range s.all {
		t.add(l)
	}
	return t
}

// Query runs f on the link's loop and returns its result. It returns nil if the loop or the server ends first.
func Query[T any](l *Link, life context.Context, f func() []T) []T {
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
