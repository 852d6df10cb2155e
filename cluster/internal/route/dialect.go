package route

import (
	"encoding/json"
	"sync/atomic"

	"peregrine/account"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/loop"
)

var kind = &link.Kind{Name: "Route", Long: "Router",
	Transport: delivery.Transport{Type: "nats", Tag: "rid"}, Distance: delivery.Near}

// dialect is the dialect of one route. The Mesh makes its decisions.
type dialect struct {
	link.Defaults
	r      *Routes
	dial   *Dial      // nil: the other server has dialled
	timer  loop.Timer // ends a handshake that takes too long, and then delays offerBundle; owned by the loop
	opened bool       // the mesh knows the link; owned by the loop
	spoke  bool       // the other server has sent the CONNECT of a route; owned by the loop
	ponged bool       // the other server has confirmed the route; owned by the loop
	// weights has the queue groups of the other server with more than one member, until the interest tables have them. Owned by the loop.
	weights   map[remoteGroup]int32
	flushes   flushRequests
	questions questions
	bundling  bundling
	joined    atomic.Pointer[Joined] // nil until the handshake is over
}

// Opened implements link.Dialect.
func (t *dialect) Opened(l *link.Link) {
	t.opened = true
	t.r.step(l, func(m *Mesh, out []Effect) []Effect { return m.Opened(l.ID(), t.dial, l.Peer.Addr().String(), out) })
}

// Line implements link.Dialect.
func (t *dialect) Line(l *link.Link, f *codec.LinkFrame) {
	switch f.Verb {
	case codec.LinkConnect:
		t.connect(l, f.Arg)
	case codec.LinkInfo:
		if t.flushes.take(l, f.Arg) || t.takeOffer(l, f.Arg) || takeLeafNotice(l, f.Arg) || t.questions.take(l, f.Arg, t.r.o().Answer) {
			return
		}
		t.r.step(l, func(m *Mesh, out []Effect) []Effect { return m.Info(l.ID(), f.Arg, out) })
	}
}

// connect checks the password of a CONNECT. A hash takes long to check, so a worker does that.
func (t *dialect) connect(l *link.Link, arg []byte) {
	want := t.r.password()
	var c wire.Connect
	err := json.Unmarshal(arg, &c)
	if lanes := t.r.registry.Lanes(); lanes != nil && err == nil && c.Lang == wire.LaneLang && t.dial == nil && !t.spoke {
		t.detach(l, &c, arg, func(arg []byte) {
			l.Debugf("Connection is a lane of JetStream")
			lanes.Accept(l.Conn, l.Peer, &c, arg)
		})
		return
	}
	if err == nil && c.Lang == link.ReportsLang && t.dial == nil && !t.spoke {
		t.detach(l, &c, arg, func(arg []byte) { t.r.acceptChannel(l.Conn, arg) })
		return
	}
	if err == nil && c.Lang == dataLang && t.dial == nil && !t.spoke {
		t.connectData(l, arg)
		return
	}
	t.spoke = true
	if !account.IsBcrypt(want) || err != nil {
		t.r.step(l, func(m *Mesh, out []Effect) []Effect { return m.Connect(l.ID(), arg, nil, out) })
		return
	}
	own := append([]byte(nil), arg...)
	l.CheckPassword(want, c.Password, func(matches bool) {
		if t.r.password() != want { // a reload has overtaken the check
			t.connect(l, own)
			return
		}
		t.r.step(l, func(m *Mesh, out []Effect) []Effect { return m.Connect(l.ID(), own, &matches, out) })
	})
}

// leaveMesh forgets an accepted connection that turns out to be no route.
func (t *dialect) leaveMesh(l *link.Link) {
	l.Dispatcher.Loop.Cancel(&t.timer)
	t.r.conns.Remove(l)
	t.r.step(nil, func(m *Mesh, out []Effect) []Effect { return m.Closed(l.ID(), out) })
}

// Pong implements link.Dialect.
func (t *dialect) Pong(l *link.Link) {
	if j := t.joined.Load(); j != nil {
		if !t.ponged {
			t.ponged = true
			t.offerChannel(l, j)
		}
		t.r.step(l, func(m *Mesh, out []Effect) []Effect { return m.Pong(l.ID(), out) })
	}
}

// Accepts implements link.Dialect.
func (t *dialect) Accepts(_ *link.Link, _ *delivery.Account, f *codec.LinkFrame) bool {
	return t.r.exports.Load().allows(string(f.Subject))
}

// MayTrace reports whether the other server may publish to the subject for the events of a message, if it is traced.
func (t *dialect) MayTrace(l *link.Link, f *codec.LinkFrame) bool {
	if dest := delivery.TraceDest(&f.Frame); dest != "" && !t.r.imports.Load().asks(dest) {
		l.Errorf("Publish Violation - Subject %q", dest)
		return false
	}
	return true
}

// InterestChanged implements link.Dialect.
func (t *dialect) InterestChanged(l *link.Link, acc *delivery.Account, i link.Interest, cluster string, weight int32) {
	if l.Registry.SharesClusterInterest() {
		link.TableOf(acc).SetBehind(l.Dispatcher, i, link.Behind{Link: l, Cluster: cluster, Weight: weight})
	}
	if i.Queue != "" && (t.weights != nil || !l.Registry.SharesClusterInterest()) {
		t.setWeight(remoteGroup{acc, i, cluster}, weight)
	}
}

// Closed implements link.Dialect.
func (t *dialect) Closed(l *link.Link, why link.Reason) {
	t.flushes.end()
	t.questions.end()
	t.endAttempt()
	t.r.closed(l, t, why)
}

// Carries implements link.Dialect.
func (t *dialect) Carries(_ *link.Link, name string) bool {
	j := t.joined.Load()
	return j != nil && j.Carries(name)
}

// Weight implements link.Dialect.
func (t *dialect) Weight(l *link.Link, cluster string, e *link.Entry) (n int32) {
	if !t.understands(cluster) {
		cluster = ""
	}
	if cluster == "" {
		n = e.Own
	}
	for k := range e.Behind {
		b := &e.Behind[k]
		if apart := t.Apart(l, b); b.Link.Traits.Near && ((apart && b.Cluster == cluster) || (!apart && cluster == "")) {
			n += b.Weight
		}
	}
	return n
}

// Apart implements link.Dialect.
func (t *dialect) Apart(_ *link.Link, b *link.Behind) bool {
	return b.Link.Traits.Near && b.Cluster != "" && t.understands(b.Cluster)
}

// understands reports whether lines for the other server may name a cluster of leaf nodes.
func (t *dialect) understands(cluster string) bool {
	peer := &t.joined.Load().Peer
	return peer.LeafOrigin && (cluster != link.Unnamed || peer.LeafOriginUnnamed)
}

// AppendInterest implements link.Dialect.
func (t *dialect) AppendInterest(dst []byte, l *link.Link, name string, i link.Interest, cluster string, weight int32) []byte {
	if !t.r.imports.Load().asks(i.Subject) {
		return dst
	}
	return t.interestLine(dst, name, i, cluster, weight)
}

// interestLine appends a line about interest without a check of the import permission.
func (t *dialect) interestLine(dst []byte, name string, i link.Interest, origin string, weight int32) []byte {
	j := t.joined.Load()
	if j.Account != "" {
		name = ""
	}
	if !t.understands(origin) {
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

// Passes implements link.Dialect. A message goes over one route at most: the servers of a cluster are
// all connected. Answers to requests between accounts begin a new way, and so do messages for a queue group whose last
// member has just left.
func (t *dialect) Passes(_ *link.Link, m *delivery.Message) bool {
	if !t.r.exports.Load().passes(m.Subject) || link.AskedOfAll(m) {
		return false
	}
	if m.From == nil || m.StartsNewPath() || m.Stray() {
		return true
	}
	from := link.Of(m.From)
	if from == nil {
		return !m.From.Relays
	}
	// Each server of a cluster has its own link to the hub, so a message of the hub needs no route.
	return (!from.Relays && !from.Traits.ToHub) || from.Traits.Type == link.TypeGateway
}

// Forwarding implements link.Dialect. A message of leaf nodes names their cluster, if the other server understands that.
func (t *dialect) Forwarding(_ *link.Link, name string) link.Forwarding {
	j := t.joined.Load()
	if !j.Peer.LeafOrigin {
		return link.Forwarding{}
	}
	return link.Forwarding{LeafPrefix: func(cluster string) string {
		switch {
		case !t.understands(cluster):
			return ""
		case j.Account != "":
			return "LMSG " + cluster + " "
		}
		return "LMSG " + cluster + " " + name + " "
	}}
}

// Envelope implements link.Dialect.
func (t *dialect) Envelope(_ *link.Link, name string) delivery.Envelope {
	j := t.joined.Load()
	e := delivery.Envelope{Msg: "RMSG " + name + " ", HMsg: "HMSG " + name + " ", Plain: !j.Peer.Headers}
	if j.Account != "" {
		e.Msg, e.HMsg = "RMSG ", "HMSG "
	}
	return e
}
