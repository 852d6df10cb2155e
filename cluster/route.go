package cluster

import (
	"encoding/json"
	"sync/atomic"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/delivery"
)

var routeKind = &Kind{Name: "Route", Long: "Router", Door: delivery.Door{Type: "nats", Tag: "rid"}}

// routeLink is the dialect of one route. The Mesh makes its decisions.
type routeLink struct {
	r      *Routes
	dial   *Dial // nil: the other server has dialled
	opened bool  // the mesh knows the link; owned by the loop
	// weights has the queue groups of the other server with more than one member, until the ledgers have them. Owned by the loop.
	weights map[groupAt]int32
	joined  atomic.Pointer[Joined] // nil until the handshake is over
}

func (t *routeLink) id(l *Link) LinkID { return LinkID(l.Conn.ID()) }

// Opened implements Dialect.
func (t *routeLink) Opened(l *Link) {
	t.opened = true
	t.r.step(l, func(m *Mesh, out []Effect) []Effect { return m.Opened(t.id(l), t.dial, l.Peer.Addr().String(), out) })
}

// Line implements Dialect.
func (t *routeLink) Line(l *Link, f *codec.LinkFrame) {
	switch f.Verb {
	case codec.LinkConnect:
		t.connect(l, f.Arg)
	case codec.LinkInfo:
		t.r.step(l, func(m *Mesh, out []Effect) []Effect { return m.Info(t.id(l), f.Arg, out) })
	}
}

// connect checks the password of a CONNECT. A hash takes long to check, so a worker does that.
func (t *routeLink) connect(l *Link, arg []byte) {
	want := t.r.password()
	var c routeConnect
	if !account.IsBcrypt(want) || json.Unmarshal(arg, &c) != nil {
		t.r.step(l, func(m *Mesh, out []Effect) []Effect { return m.Connect(t.id(l), arg, nil, out) })
		return
	}
	own := append([]byte(nil), arg...)
	l.checkPassword(want, c.Password, func(matches bool) {
		t.r.step(l, func(m *Mesh, out []Effect) []Effect { return m.Connect(t.id(l), own, &matches, out) })
	})
}

// Pong implements Dialect.
func (t *routeLink) Pong(l *Link) {
	if t.joined.Load() != nil {
		t.r.step(l, func(m *Mesh, out []Effect) []Effect { return m.Pong(t.id(l), out) })
	}
}

// Accepts implements Dialect.
func (t *routeLink) Accepts(_ *Link, _ *delivery.Account, f *codec.LinkFrame) bool {
	return t.r.exports.Load().allows(string(f.Subject))
}

// mayTrace reports whether the other server may publish to the subject for the events of a message, if it is traced.
func (t *routeLink) mayTrace(l *Link, f *codec.LinkFrame) bool {
	if dest := delivery.TraceDest(&f.Frame); dest != "" && !t.r.imports.Load().allows(dest) {
		l.Errorf("Publish Violation - Subject %q", dest)
		return false
	}
	return true
}

// Heard implements Dialect.
func (t *routeLink) Heard(l *Link, acc *delivery.Account, i Interest, cluster string, weight int32) {
	if l.links.passOn.Load() {
		ledgerOf(acc).SetBehind(l.Dispatcher, i, Behind{l, cluster, weight})
	}
	if i.Queue != "" && (t.weights != nil || !l.links.passOn.Load()) {
		t.weigh(groupAt{acc, i, cluster}, weight)
	}
}

// Closed implements Dialect.
func (t *routeLink) Closed(l *Link, why Reason) {
	t.r.closed(l, t, why)
}

// Carries implements Dialect.
func (t *routeLink) Carries(_ *Link, name string) bool {
	j := t.joined.Load()
	return j != nil && j.Carries(name)
}

// Weight implements Dialect.
func (t *routeLink) Weight(l *Link, cluster string, e *Entry) (n int32) {
	if !t.joined.Load().Peer.LeafOrigin {
		cluster = ""
	}
	if cluster == "" {
		n = e.Own
	}
	for k := range e.Behind {
		b := &e.Behind[k]
		if apart := t.Apart(l, b); b.Link.kind.Near && (apart && b.Cluster == cluster || !apart && cluster == "") {
			n += b.Weight
		}
	}
	return n
}

// Apart implements Dialect.
func (t *routeLink) Apart(_ *Link, b *Behind) bool {
	return b.Link.kind.Near && b.Cluster != "" && t.joined.Load().Peer.LeafOrigin
}

// AppendInterest implements Dialect.
func (t *routeLink) AppendInterest(dst []byte, l *Link, name string, i Interest, cluster string, weight int32) []byte {
	if !t.r.imports.Load().allows(i.Subject) {
		return dst
	}
	return t.interestLine(dst, name, i, cluster, weight)
}

// interestLine is AppendInterest without the permission to tell the interest.
func (t *routeLink) interestLine(dst []byte, name string, i Interest, origin string, weight int32) []byte {
	j := t.joined.Load()
	if j.Account != "" {
		name = ""
	}
	if !j.Peer.LeafOrigin {
		origin = ""
	}
	if weight > 0 {
		return codec.AppendRouteSub(dst, origin, name, i.Subject, i.Queue, weight)
	}
	if !j.Peer.LeafOriginEnds && origin != "" {
		return codec.AppendRouteUnsub(dst, "", name, i.Subject, i.Queue)
	}
	return codec.AppendRouteUnsub(dst, origin, name, i.Subject, i.Queue)
}

// Passes implements Dialect. A message goes over one route at most: the servers of a cluster are
// all connected. Answers to requests between accounts begin a new way, and so do messages for a queue group whose last
// member has just left.
func (t *routeLink) Passes(_ *Link, m *delivery.Message) bool {
	return m.From == nil || m.Anew() || m.Stray() || !m.From.Relays && !fromHub(m.From) || fromGateway(m.From)
}

// fromHub reports whether a message came from the hub of this server. Each server of a cluster has a
// link of its own to the hub.
func fromHub(from *delivery.Origin) bool {
	l, ok := from.Owner.(*Link)
	return ok && l.kind == hubKind
}

// protoTracing is the protocol level of servers that trace messages for each other.
const protoTracing = 3

// envelopeFor returns how a message is written. The other server must know which cluster of leaf nodes it
// comes from, so that it does not return there by another way. c keeps the result for the next message.
func (t *routeLink) envelopeFor(m *delivery.Message, name string, c *carrierTurn) *delivery.Envelope {
	j := t.joined.Load()
	if !j.Peer.LeafOrigin || m.From == nil {
		return &c.env
	}
	from, ok := m.From.Owner.(*Link)
	if !ok || from.Cluster == "" {
		return &c.env
	}
	if c.of != from.Cluster {
		c.of, c.origin = from.Cluster, delivery.Envelope{Msg: "LMSG " + from.Cluster + " ", Sized: true, Plain: c.env.Plain, Account: c.env.Account, Kind: c.env.Kind}
		if j.Account == "" {
			c.origin.Msg += name + " "
		}
		c.origin.HMsg = c.origin.Msg
	}
	c.origin.Groups = c.env.Groups
	return &c.origin
}

// Envelope implements Dialect.
func (t *routeLink) Envelope(_ *Link, name string) delivery.Envelope {
	j := t.joined.Load()
	e := delivery.Envelope{Msg: "RMSG " + name + " ", HMsg: "HMSG " + name + " ", Plain: !j.Peer.Headers}
	if j.Account != "" {
		e.Msg, e.HMsg = "RMSG ", "HMSG "
	}
	return e
}
