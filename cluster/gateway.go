package cluster

import (
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"peregrine/codec"
	"peregrine/delivery"
	"peregrine/loop"
)

// Links between clusters. Messages go from the server that has dialled to the other one, and interest the
// other way, so two clusters have links in both directions.
//
//	inbound                                outbound: this server has dialled
//	INFO                              ──▶
//	                                  ◀──  CONNECT, INFO
//	for each account:
//	INFO begins, RS+ …, INFO complete ──▶
//	                                  ◀──  RMSG …
var gatewayKind = &Kind{Type: TypeGateway, Name: "Gateway", Long: "Gateway", Door: delivery.Door{Type: "nats", Tag: "gid"}}

// gatewayLink is the dialect of one link between clusters.
type gatewayLink struct {
	g      *Gateways
	dial   *gatewayDial // nil: the other server has dialled
	joined atomic.Pointer[gatewayJoined]

	// Owned by the loop.
	timer      loop.Timer                   // ends a handshake that takes too long
	connected  bool                         // CONNECT has arrived
	checking   bool                         // the password of a CONNECT is being checked
	optimistic bool                         // the other server does not tell all of its interest
	modes      map[string]string            // how messages are chosen, by account; for an outbound link, what the other server has told
	guesses    map[*delivery.Account]*guess // accounts whose interest the other server has not told
}

// gatewayJoined describes a link that is ready. It is immutable.
type gatewayJoined struct {
	name    string // of the other cluster
	id      string // of the other server
	headers bool
	home    []byte // see delivery.ForwardAway; nil for an inbound link
}

// gatewayDial is one attempt to connect to another cluster.
type gatewayDial struct {
	name, address  string
	at             string // "ip:port" of address
	user, password string
	host           string // that the certificate must have
}

func (t *gatewayLink) id(l *Link) LinkID { return LinkID(l.Conn.ID()) }

// Opened implements Dialect.
func (t *gatewayLink) Opened(l *Link) {
	o := t.g.o()
	wait, why, text := o.AuthTimeout, AuthenticationTimeout, string(AuthenticationTimeout)
	if d := t.dial; d != nil {
		l.Noticef("Creating outbound gateway connection to %q (%s)", d.name, d.address)
		wait, why, text = o.PingInterval*time.Duration(o.MaxPingsOut+1), StaleConnection, ""
	} else {
		l.Noticef("Processing inbound gateway connection")
		i := t.g.info()
		l.Send(i.line())
	}
	l.Dispatcher.Loop.AfterFunc(&t.timer, wait, func() { l.Refuse(why, text) })
}

// Secured implements secured.
func (t *gatewayLink) Secured(l *Link) {
	if l.recheck(t.g.side(t.dial)) && (t.dial != nil || l.expects(t.g.o().Known)) {
		t.Opened(l)
	}
}

// Line implements Dialect.
func (t *gatewayLink) Line(l *Link, f *codec.LinkFrame) {
	switch f.Verb {
	case codec.LinkConnect:
		if t.dial == nil && !t.connected && !t.checking {
			t.connect(l, f.Arg)
		}
	case codec.LinkInfo:
		var i GatewayInfo
		if err := json.Unmarshal(f.Arg, &i); err != nil {
			l.Errorf("Invalid gateway INFO: %v", err)
			l.Close(ProtocolViolation)
			return
		}
		if t.dial != nil {
			t.heardListener(l, &i)
		} else {
			t.heardDialler(l, &i)
		}
	case codec.LinkAccountOn, codec.LinkAccountOff:
		if t.dial == nil || !l.ready {
			l.Refuse(ProtocolViolation, "")
			return
		}
		t.heardAccount(l, f)
	}
}

// connect handles the CONNECT line of a server that has dialled. A hash of a password takes long to check, so
// a goroutine does that.
func (t *gatewayLink) connect(l *Link, arg []byte) {
	var c routeConnect
	if err := json.Unmarshal(arg, &c); err != nil {
		l.Errorf("Invalid gateway CONNECT: %v", err)
		l.Close(ProtocolViolation)
		return
	}
	o := t.g.o()
	switch {
	case c.Gateway == "":
		l.Refuse(WrongPort, "attempted to connect to gateway port")
		return
	case o.User == "" || o.ByCertificate:
		t.admit(l, &c, true)
		return
	}
	t.checking = true
	l.checkPassword(o.Password, c.Password, func(ok bool) {
		t.checking = false
		t.admit(l, &c, ok && c.User == o.User)
	})
}

// admit answers the CONNECT of a server. It is ok if its password is right.
func (t *gatewayLink) admit(l *Link, c *routeConnect, ok bool) {
	switch {
	case !ok:
		l.Refuse(AuthenticationFailure, "Authorization Violation")
	case t.g.mesh.rejects(c.Gateway):
		l.Refuse(WrongGateway, fmt.Sprintf("Connection to gateway %q rejected", t.g.o().Name))
	default:
		t.connected = true
		t.joined.Store(&gatewayJoined{name: c.Gateway, id: c.Name})
	}
}

// heardDialler handles an INFO line of a server that has dialled. The first one ends the handshake.
func (t *gatewayLink) heardDialler(l *Link, i *GatewayInfo) {
	switch {
	case !t.connected:
		l.Refuse(AuthenticationFailure, "Authorization Violation")
		return
	case l.ready:
		t.g.heard(i.Gateway, i.URLs)
		return
	case t.g.duplicate(i.Name):
		t.refuseName(l, i.Name)
		return
	}
	j := *t.joined.Load()
	j.id, j.headers = i.ID, i.Headers
	t.joined.Store(&j)
	l.Neighbour = &delivery.Neighbour{Kind: delivery.KindGateway, Name: i.Name, Traces: i.Proto >= protoTracing}
	t.modes = make(map[string]string)
	l.around, l.told, l.taker = t.frameAccount, t.refuseInterest, l.links.takeAnswer
	l.Chooses = true
	t.ready(l)
	l.Noticef("Inbound gateway connection from %q (%s) registered", j.name, j.id)
	t.g.step(l, func(m *gatewayMesh, out []Effect) []Effect { return m.inbound(t.id(l), i, out) })
}

func (t *gatewayLink) refuseName(l *Link, name string) {
	l.Errorf("Remote server has a duplicate name: %q", name)
	l.Close(DuplicateServerName)
}

// ready makes the link carry interest and messages.
func (t *gatewayLink) ready(l *Link) {
	l.Dispatcher.Loop.Cancel(&t.timer)
	l.StartPing(t.g.o().PingInterval, t.g.o().MaxPingsOut)
	l.Ready()
}

// frameAccount tells the other server that the interest of an account follows, or is complete.
func (t *gatewayLink) frameAccount(l *Link, name string, complete bool) {
	i, suffix := GatewayInfo{Gateway: t.g.o().Name, Command: gatewayBegins, About: []byte(name)}, ""
	if complete {
		i.Command, suffix = gatewayComplete, " complete"
	}
	t.modes[name] = modeInterestOnly
	l.Debugf("Gateway %q: switching account %q to %s mode%s", t.joined.Load().name, name, modeInterestOnly, suffix)
	l.Send(i.line())
}

// refuseInterest ends an inbound link whose other server tells interest there. It is the link's told.
func (*gatewayLink) refuseInterest(l *Link, f *codec.LinkFrame) bool {
	verb := "RS+"
	if f.Verb == codec.LinkUnsub {
		verb = "RS-"
	}
	l.Errorf("Received %s from gateway on inbound connection", verb)
	l.Close(ProtocolViolation)
	return true
}

// refuseMessage ends an outbound link whose other server sends messages there. It is the link's taker.
func (*gatewayLink) refuseMessage(l *Link, _ *delivery.Account, _ *codec.LinkFrame, _ *loop.Shared) bool {
	l.Errorf("Received a message from gateway on outbound connection")
	l.Close(ProtocolViolation)
	return true
}

// heardListener handles an INFO line of the server that this one has dialled.
func (t *gatewayLink) heardListener(l *Link, i *GatewayInfo) {
	if !l.ready {
		t.meet(l, i)
		return
	}
	j := t.joined.Load()
	switch i.Command {
	case 0:
		t.renewed(i.URLs)
	case gatewayGossip:
		if i.Gateway != j.name && !t.g.mesh.rejects(i.Gateway) {
			t.g.heard(i.Gateway, i.URLs)
		}
	case gatewayBegins, gatewayComplete:
		if len(i.About) == 0 {
			text := "Account absent from receive-all-subscriptions-start command"
			if i.Command == gatewayComplete {
				text = "Account absent from receive-all-subscriptions-complete command"
			}
			l.Refuse(ProtocolViolation, text)
			return
		}
		t.follow(l, string(i.About), i.Command == gatewayComplete)
	default:
		l.Warnf("Received unknown command %v from gateway %q", i.Command, j.name)
	}
}

// meet answers the first INFO line of the server that this one has dialled.
func (t *gatewayLink) meet(l *Link, i *GatewayInfo) {
	o, d := t.g.o(), t.dial
	switch {
	case i.Gateway == "":
		l.Refuse(WrongPort, fmt.Sprintf("Attempt to connect to gateway %q using wrong port", d.name))
		return
	case i.Gateway != d.name:
		l.Errorf("Failing connection to gateway %q, remote gateway name is %q", d.name, i.Gateway)
		l.Send(codec.AppendErr(nil, fmt.Sprintf("Connection from %q rejected, wanted to connect to %q, this is %q", o.Name, d.name, i.Gateway)))
		l.Close(WrongGateway)
		return
	case t.g.duplicate(i.Name):
		t.refuseName(l, i.Name)
		return
	}
	t.g.mu.Lock()
	isNew := t.g.mesh.register(d.name, t.id(l))
	t.g.mu.Unlock()
	if !isNew {
		l.Close(DuplicateRoute)
		return
	}
	l.links.dialer.worked(d.at)
	c := routeConnect{User: d.user, Password: d.password, TLSRequired: o.TLS != nil, Name: o.Self.ID, Gateway: o.Name}
	own := t.g.info()
	l.Send(append(c.line(), own.line()...))
	l.Debugf("Gateway connect protocol sent to %q", d.name)
	t.joined.Store(&gatewayJoined{name: d.name, id: i.ID, headers: i.Headers, home: t.g.home})
	t.modes, t.guesses = make(map[string]string), make(map[*delivery.Account]*guess)
	l.Neighbour = &delivery.Neighbour{Kind: delivery.KindGateway, Name: i.Name, Traces: i.Proto >= protoTracing}
	l.told, l.taker = t.hearInterest, t.refuseMessage
	t.ready(l)
	if t.optimistic = !i.InterestOnly; t.optimistic {
		t.guessAll(l)
	}
	l.Noticef("Outbound gateway connection to %q (%s) registered", d.name, i.ID)
	t.renewed(i.URLs)
}

// renewed follows the addresses that the other server has told about its cluster.
func (t *gatewayLink) renewed(urls []string) {
	t.g.step(nil, func(m *gatewayMesh, out []Effect) []Effect { return m.renewed(t.dial.name, urls, out) })
}

// Pong implements Dialect.
func (*gatewayLink) Pong(*Link) {}

// Accepts implements Dialect.
func (*gatewayLink) Accepts(*Link, *delivery.Account, *codec.LinkFrame) bool { return true }

// Heard implements Dialect. Leaf nodes are told the interest of other clusters.
func (*gatewayLink) Heard(l *Link, acc *delivery.Account, i Interest, _ string, weight int32) {
	ledgerOf(acc).SetBehind(l.Dispatcher, i, Behind{l, "", weight})
}

// Carries implements Dialect.
func (t *gatewayLink) Carries(*Link, string) bool { return t.dial == nil && t.joined.Load() != nil }

// Weight implements Dialect. Another cluster hears of the interest of this whole cluster and its leaf nodes, but
// not how many members a queue group has. It has links of its own to hubs.
func (*gatewayLink) Weight(_ *Link, _ string, e *Entry) int32 {
	if e.Own > 0 {
		return 1
	}
	for _, b := range e.Behind {
		if _, other := b.Link.dialect.(*gatewayLink); !other && b.Link.kind != hubKind {
			return 1
		}
	}
	return 0
}

// Apart implements Dialect.
func (*gatewayLink) Apart(*Link, *Behind) bool { return false }

// AppendInterest implements Dialect.
func (*gatewayLink) AppendInterest(dst []byte, _ *Link, name string, i Interest, _ string, weight int32) []byte {
	if weight > 0 {
		return codec.AppendRouteSub(dst, "", name, i.Subject, i.Queue, weight)
	}
	return codec.AppendRouteUnsub(dst, "", name, i.Subject, i.Queue)
}

// Passes implements Dialect. Each server of a cluster has links to the others, so a message that came over a
// route or from another cluster goes no further.
func (*gatewayLink) Passes(_ *Link, m *delivery.Message) bool {
	switch {
	case m.Returned():
		return !hasPrefix(m.Subject, "_R_.")
	case m.From == nil || m.Anew():
		return true
	}
	from, ok := m.From.Owner.(*Link)
	if !ok {
		return true
	}
	_, leaf := from.dialect.(*leafLink)
	return leaf
}

// fromGateway reports whether a message came from another cluster.
func fromGateway(from *delivery.Origin) bool {
	l, ok := from.Owner.(*Link)
	return ok && l.kind == gatewayKind
}

// Envelope implements Dialect.
func (t *gatewayLink) Envelope(_ *Link, name string) delivery.Envelope {
	return delivery.Envelope{Msg: "RMSG " + name + " ", HMsg: "HMSG " + name + " ", Plain: !t.joined.Load().headers}
}

// Closed implements Dialect.
func (t *gatewayLink) Closed(l *Link, why Reason) {
	if t.dial != nil && t.joined.Load() == nil { // the name may have an address of another cluster, or of this one
		l.links.dialer.failed(t.dial.at)
	}
	l.Dispatcher.Loop.Cancel(&t.timer)
	for _, g := range t.guesses {
		g.end()
	}
	about, to := "", ""
	if l.Neighbour != nil {
		about = " - Remote: " + l.Neighbour.Name
	}
	if t.dial != nil {
		to = t.dial.name
		if l.Neighbour != nil {
			about += ", Host: " + t.dial.address
		}
	}
	l.Noticef("Gateway connection closed: %s%s", why, about)
	t.g.remove(l)
	t.g.step(nil, func(m *gatewayMesh, out []Effect) []Effect { return m.closed(t.id(l), to, out) })
}
