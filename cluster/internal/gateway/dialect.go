package gateway

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"peregrine/cluster/internal/dial"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
	"peregrine/codec"
	"peregrine/internal/delivery"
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
var linkKind = &link.Kind{
	Type: link.TypeGateway, Name: "Gateway", Long: "Gateway", Transport: delivery.Transport{Type: "nats", Tag: "gid"},
	Distance: delivery.ViaGateway, LoginFirst: true,
}

// dialect is the dialect of one link between clusters.
type dialect struct {
	link.Defaults
	g      *Gateways
	dial   *dialAttempt // nil: the other server has dialled
	joined atomic.Pointer[session]

	// Owned by the loop.
	timer     loop.Timer    // ends a handshake that takes too long
	encrypted bool          // TLS has begun
	login     *wire.Connect // of a server that has dialled; nil before its CONNECT
	passed    string        // the loginID of the options that have accepted login
	connected bool          // CONNECT has arrived
	checking  bool          // the password of a CONNECT is being checked
	// the interest mode of each account; the other server sets the modes of an outbound link
	modes map[string]string
}

// The interest modes of an account.
const (
	modeTransitioning = "Transitioning"
	modeInterestOnly  = "Interest-Only"
)

// session describes a link that is ready. It is immutable.
type session struct {
	name        string // of the other cluster
	id          string // of the other server
	headers     bool
	replicates  bool   // the other server runs replicated JetStream; only set for an outbound link
	leafOrigin  bool   // see Info.LeafOrigin; only set for an outbound link
	replyPrefix []byte // see delivery.ForwardAway; nil for an inbound link
}

// dialAttempt is one attempt to connect to another cluster.
type dialAttempt struct {
	name, address  string
	at             string // "ip:port" of address
	user, password string
	host           string        // the name that the certificate must have
	lost           bool          // it replaces a link
	inquiry        *link.Inquiry // nil: the connection becomes a link
}

// Opened implements link.Dialect.
func (t *dialect) Opened(l *link.Link) {
	o := t.g.o()
	wait := o.AuthTimeout
	why := link.AuthenticationTimeout
	text := string(link.AuthenticationTimeout)
	d := t.dial
	if t.inquires() {
		wait = link.InquiryTimeout
		why = link.StaleConnection
		text = ""
	} else if d != nil {
		l.Noticef("Creating outbound gateway connection to %q (%s)", d.name, d.address)
		wait = o.PingInterval * time.Duration(o.MaxPingsOut+1)
		why = link.StaleConnection
		text = ""
		if d.lost {
			wait = min(wait, dial.Patience+o.AuthTimeout)
		}
	} else {
		l.Noticef("Processing inbound gateway connection")
		i := t.g.info()
		i.InquiryKey = l.OfferInquiries()
		l.Send(i.Line())
	}
	l.Dispatcher.Loop.AfterFunc(&t.timer, wait, func() { l.Refuse(why, text) })
}

// Secured implements link.Dialect.
func (t *dialect) Secured(l *link.Link) {
	if l.RecheckCertificate(t.g.tlsFor(t.dial)) && (t.dial != nil || l.CheckKnownHost(t.g.o().Known)) {
		t.Opened(l)
	}
}

// Line implements link.Dialect.
func (t *dialect) Line(l *link.Link, f *codec.LinkFrame) {
	switch f.Verb {
	case codec.LinkConnect:
		if t.dial == nil && !t.connected && !t.checking {
			t.connect(l, f.Arg)
		}
	case codec.LinkInfo:
		var i Info
		if err := json.Unmarshal(f.Arg, &i); err != nil {
			l.Errorf("Invalid gateway INFO: %v", err)
			l.Close(link.ProtocolViolation)
			return
		}
		if t.dial != nil {
			t.handleOutboundInfo(l, &i)
		} else {
			t.handleInboundInfo(l, &i)
		}
	case codec.LinkAccountOn, codec.LinkAccountOff: // they mean nothing in interest-only mode
		if t.dial == nil || !l.IsReady() {
			l.Refuse(link.ProtocolViolation, "")
		}
	}
}

// connect handles the CONNECT line of a server that has dialled. A hash of a password takes long to check, so
// a worker does that.
func (t *dialect) connect(l *link.Link, arg []byte) {
	var c wire.Connect
	if err := json.Unmarshal(arg, &c); err != nil {
		l.Errorf("Invalid gateway CONNECT: %v", err)
		l.Close(link.ProtocolViolation)
		return
	}
	if c.Lang == link.ReportsLang {
		t.release(l)
		l.AcceptInquiry(arg)
		return
	}
	if c.Gateway == "" {
		l.Refuse(link.WrongPort, "attempted to connect to gateway port")
		return
	}
	t.login = &c
	t.checkLogin(l)
}

// checkLogin compares the login of a server that has dialled with the present options.
func (t *dialect) checkLogin(l *link.Link) {
	o := t.g.o()
	c := t.login
	if o.User == "" || o.ByCertificate {
		t.admit(l, o, true)
		return
	}
	t.checking = true
	l.CheckPassword(o.Password, c.Password, func(ok bool) {
		t.checking = false
		if o.sameLogin(t.g.o()) {
			t.admit(l, o, ok && c.User == o.User)
		} else {
			t.checkLogin(l)
		}
	})
}

// review ends the link unless it meets the options that have replaced old.
func (t *dialect) review(l *link.Link, old *Options) {
	o := t.g.o()
	side := t.g.tlsFor(t.dial)
	if t.encrypted != (side != nil) {
		l.Close(link.ClientClosed)
		return
	}
	if !l.ReviewCertificate(side) || t.dial != nil {
		return
	}
	if _, secured := l.Conn.TLSState(); secured && o.ByCertificate && !l.CheckKnownHost(o.Known) {
		return
	}
	if t.connected && !t.checking && !o.sameLogin(old) {
		t.checkLogin(l)
	}
}

// admit answers the CONNECT of a server. ok is set if o accepts the credentials.
func (t *dialect) admit(l *link.Link, o *Options, ok bool) {
	c := t.login
	t.passed = o.loginID()
	switch {
	case !ok:
		l.Refuse(link.AuthenticationFailure, "Authorization Violation")
	case t.connected: // the login is still valid after a reload
		t.g.step(l, func(m *Mesh, out []Effect) []Effect { return m.Passed(l.ID(), t.passed, out) })
	case t.g.mesh.rejects(c.Gateway):
		l.Refuse(link.WrongGateway, fmt.Sprintf("Connection to gateway %q rejected", t.g.o().Name))
	default:
		t.connected = true
		t.joined.Store(&session{name: c.Gateway, id: c.Name})
	}
}

// handleInboundInfo handles an INFO line of a server that has dialled. The first one ends the handshake.
func (t *dialect) handleInboundInfo(l *link.Link, i *Info) {
	switch {
	case !t.connected:
		l.Refuse(link.AuthenticationFailure, "Authorization Violation")
		return
	case l.IsReady():
		t.g.discover(i.Gateway, i.URLs, "")
		return
	case t.g.nameTaken(i.Name):
		t.refuseName(l, i.Name)
		return
	case t.g.isForeign(t.joined.Load().name):
		t.refuseForeign(l, t.joined.Load().name)
		return
	case t.g.streamsRefusal(i) != "":
		l.Refuse(link.WrongGateway, t.g.streamsRefusal(i))
		return
	}
	j := *t.joined.Load()
	j.id = i.ID
	j.headers = i.Headers
	t.joined.Store(&j)
	l.Neighbour = &delivery.Neighbour{Kind: delivery.KindGateway, Name: i.Name, Traces: i.Proto >= wire.ProtoTracing}
	t.modes = make(map[string]string)
	l.OnAccountSync = t.announceSync
	l.OnInterest = t.refuseInterest
	l.OnMessage = l.Registry.TakeReply
	l.Chooses = true
	t.ready(l)
	if i.LeafOrigin { // only Peregrine sets it
		l.StartAcceptedChecks()
	}
	t.startRelay(l, i, link.CostGatewayInbound)
	l.Noticef("Inbound gateway connection from %q (%s) registered", j.name, j.id)
	t.g.step(l, func(m *Mesh, out []Effect) []Effect { return m.Inbound(l.ID(), i, t.passed, out) })
}

func (t *dialect) refuseName(l *link.Link, name string) {
	l.Errorf("Remote server has a duplicate name: %q", name)
	l.Close(link.DuplicateServerName)
}

// ready makes the link carry interest and messages.
func (t *dialect) ready(l *link.Link) {
	l.Dispatcher.Loop.Cancel(&t.timer)
	l.StartPing(t.g.o().PingInterval, t.g.o().MaxPingsOut)
	l.Ready()
}

// announceSync tells the other server that the interest of an account follows, or is complete.
func (t *dialect) announceSync(l *link.Link, name string, complete bool) {
	i := Info{Gateway: t.g.o().Name, Command: commandBegin, About: []byte(name)}
	suffix := ""
	if complete {
		i.Command = commandComplete
		suffix = " complete"
	}
	t.modes[name] = modeInterestOnly
	l.Debugf("Gateway %q: switching account %q to %s mode%s", t.joined.Load().name, name, modeInterestOnly, suffix)
	l.Send(i.Line())
}

// refuseInterest ends an inbound link on which the other server sends interest. It is the link's OnInterest.
func (*dialect) refuseInterest(l *link.Link, f *codec.LinkFrame) bool {
	verb := "RS+"
	if f.Verb == codec.LinkUnsub {
		verb = "RS-"
	}
	l.Errorf("Received %s from gateway on inbound connection", verb)
	l.Close(link.ProtocolViolation)
	return true
}

// refuseMessage ends an outbound link on which the other server sends messages. It is the link's OnMessage.
func (*dialect) refuseMessage(l *link.Link, _ *delivery.Account, _ *codec.LinkFrame, _ *loop.Shared) bool {
	l.Errorf("Received a message from gateway on outbound connection")
	l.Close(link.ProtocolViolation)
	return true
}

// handleOutboundInfo handles an INFO line of the server that this one has dialled.
func (t *dialect) handleOutboundInfo(l *link.Link, i *Info) {
	if !l.IsReady() {
		t.handleFirstInfo(l, i)
		return
	}
	j := t.joined.Load()
	switch i.Command {
	case 0:
		t.renewed(i.URLs)
	case CommandGossip:
		if i.Gateway != j.name && !t.g.mesh.rejects(i.Gateway) {
			t.g.discover(i.Gateway, i.URLs, i.Login)
		}
	case commandBegin, commandComplete:
		if len(i.About) == 0 {
			text := "Account absent from receive-all-subscriptions-start command"
			if i.Command == commandComplete {
				text = "Account absent from receive-all-subscriptions-complete command"
			}
			l.Refuse(link.ProtocolViolation, text)
			return
		}
		t.switchToInterestOnly(l, string(i.About), i.Command == commandComplete)
	default:
		l.Warnf("Received unknown command %v from gateway %q", i.Command, j.name)
	}
}

// switchToInterestOnly handles a server that begins to send all interest of an account, or has sent all of it.
func (t *dialect) switchToInterestOnly(l *link.Link, name string, complete bool) {
	text := ""
	t.modes[name] = modeTransitioning
	if complete {
		t.modes[name] = modeInterestOnly
		text = " complete"
	}
	l.Debugf("Gateway %q: switching account %q to %s mode%s", t.joined.Load().name, name, modeInterestOnly, text)
}

// handleFirstInfo answers the first INFO line of the server that this one has dialled.
func (t *dialect) handleFirstInfo(l *link.Link, i *Info) {
	o := t.g.o()
	d := t.dial
	switch {
	case t.inquires():
		t.release(l)
		d.inquiry.Begin(l, i.ID, i.Gateway == d.name)
		return
	case i.Gateway == "":
		l.Refuse(link.WrongPort, fmt.Sprintf("Attempt to connect to gateway %q using wrong port", d.name))
		return
	case i.Gateway != d.name:
		l.Errorf("Failing connection to gateway %q, remote gateway name is %q", d.name, i.Gateway)
		l.Send(codec.AppendErr(nil, fmt.Sprintf("Connection from %q rejected, wanted to connect to %q, this is %q", o.Name, d.name, i.Gateway)))
		l.Close(link.WrongGateway)
		return
	case t.g.nameTaken(i.Name):
		t.refuseName(l, i.Name)
		return
	case t.g.streamsRefusal(i) != "":
		l.Refuse(link.WrongGateway, t.g.streamsRefusal(i))
		return
	case !i.InterestOnly:
		l.Refuse(link.MinimumVersion, fmt.Sprintf("Rejecting gateway %q, server %q does not send all of its interest: "+
			"upgrade it to nats-server 2.9 or later", d.name, i.Name))
		return
	}
	t.g.conns.Mu.Lock()
	isNew := t.g.mesh.Register(d.name, l.ID())
	t.g.conns.Mu.Unlock()
	if !isNew {
		l.Close(link.DuplicateRoute)
		return
	}
	l.Registry.Dialer.Worked(d.at)
	c := wire.Connect{User: d.user, Password: d.password, TLSRequired: o.TLS != nil, Name: o.Self.ID, Gateway: o.Name}
	own := t.g.info()
	l.Send(append(c.Line(), own.Line()...))
	l.Debugf("Gateway connect protocol sent to %q", d.name)
	t.joined.Store(&session{name: d.name, id: i.ID, headers: i.Headers, replicates: i.PeerProtocol != 0, leafOrigin: i.LeafOrigin,
		replyPrefix: t.g.replyPrefix})
	t.modes = make(map[string]string)
	l.Neighbour = &delivery.Neighbour{Kind: delivery.KindGateway, Name: i.Name, Traces: i.Proto >= wire.ProtoTracing}
	l.Neighbour.KnowsMarksAndReports = i.GroupsOnly
	l.OnMessage = t.refuseMessage
	t.ready(l)
	l.StartChecks(i.ID, i.InquiryKey, t.dialInquiry)
	t.startRelay(l, i, link.CostGatewayOutbound)
	t.watchStreams(l)
	l.Noticef("Outbound gateway connection to %q (%s) registered", d.name, i.ID)
	t.renewed(i.URLs)
}

// renewed takes the addresses that the other server advertises for its cluster.
func (t *dialect) renewed(urls []string) {
	t.g.step(nil, func(m *Mesh, out []Effect) []Effect { return m.Renewed(t.dial.name, urls, out) })
}

// Accepts implements link.Dialect.
func (*dialect) Accepts(*link.Link, *delivery.Account, *codec.LinkFrame) bool { return true }

// InterestChanged implements link.Dialect. Leaf nodes get the interest of other clusters.
func (*dialect) InterestChanged(l *link.Link, acc *delivery.Account, i link.Interest, _ string, weight int32) {
	link.TableOf(acc).SetBehind(l.Dispatcher, i, link.Behind{Link: l, Weight: weight})
}

// Carries implements link.Dialect.
func (t *dialect) Carries(*link.Link, string) bool { return t.dial == nil && t.joined.Load() != nil }

// Weight implements link.Dialect. Another cluster gets the interest of this whole cluster and its leaf nodes, but
// not how many members a queue group has. It has links of its own to hubs.
func (*dialect) Weight(_ *link.Link, _ string, e *link.Entry) int32 {
	if e.Own > 0 {
		return 1
	}
	for _, b := range e.Behind {
		if kind := b.Link.Traits; kind.Type != link.TypeGateway && !kind.ToHub {
			return 1
		}
	}
	return 0
}

// AppendInterest implements link.Dialect.
func (*dialect) AppendInterest(dst []byte, _ *link.Link, name string, i link.Interest, _ string, weight int32) []byte {
	if weight > 0 {
		return codec.AppendRouteSub(dst, "", name, i.Subject, i.Queue, weight)
	}
	return codec.AppendRouteUnsub(dst, "", name, i.Subject, i.Queue)
}

// Passes implements link.Dialect. Each server of a cluster has links to the others, so a message that came over a
// route or from another cluster goes no further.
func (*dialect) Passes(_ *link.Link, m *delivery.Message) bool {
	switch {
	case m.Returned():
		return !link.HasPrefix(m.Subject, "_R_.")
	case m.From == nil || m.StartsNewPath():
		return true
	}
	from := link.Of(m.From)
	return from == nil || from.Traits.Type == link.TypeLeafNode
}

// Forwarding implements link.Dialect. Another cluster learns that a message comes from a leaf node, but not the name of its cluster.
func (t *dialect) Forwarding(_ *link.Link, name string) link.Forwarding {
	j := t.joined.Load()
	f := link.Forwarding{ReplyPrefix: j.replyPrefix}
	if j.leafOrigin {
		unnamed := "LMSG " + link.Unnamed + " " + name + " "
		f.LeafPrefix = func(origin string) string {
			if origin == link.Unnamed || !strings.HasPrefix(origin, link.Unnamed) {
				return unnamed
			}
			return "LMSG " + origin + " " + name + " " // the origin is a leaf node
		}
	}
	return f
}

// Envelope implements link.Dialect.
func (t *dialect) Envelope(_ *link.Link, name string) delivery.Envelope {
	return delivery.Envelope{Msg: "RMSG " + name + " ", HMsg: "HMSG " + name + " ", Plain: !t.joined.Load().headers}
}

// Closed implements link.Dialect.
func (t *dialect) Closed(l *link.Link, why link.Reason) {
	if t.inquires() {
		t.release(l)
		t.dial.inquiry.End()
		return
	}
	if t.dial != nil && t.joined.Load() == nil { // the name may have an address of another cluster, or of this one
		l.Registry.Dialer.Failed(t.dial.at)
	}
	l.Dispatcher.Loop.Cancel(&t.timer)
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
	t.g.conns.Remove(l)
	t.g.step(nil, func(m *Mesh, out []Effect) []Effect {
		out = m.Closed(l.ID(), to, out)
		if l.Condemned() && len(out) > 0 { // the other server is alive
			out[len(out)-1].After = dial.Jitter
		}
		return out
	})
}

// Simulated returns the kind and the dialect of a link whose handshake is over, for a simulation without
// connections. The dialect only decides about interest and messages. dialled selects an outbound link.
func Simulated(dialled bool) (*link.Kind, link.Dialect) {
	t := new(dialect)
	if dialled {
		t.dial = new(dialAttempt)
	}
	t.joined.Store(new(session))
	return linkKind, t
}
