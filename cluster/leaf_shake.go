package cluster

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/delivery"
	"peregrine/loop"
)

// leafShake is the state of a handshake:
//
//	hub                                      leaf node, which has dialled
//	INFO, with a nonce                 ──▶
//	                                         TLS begins, if there is any
//	                                   ◀──   INFO, only if the link is compressed from here on
//	INFO, compressed                   ──▶
//	                                   ◀──   CONNECT
//	INFO about the account             ──▶
//	interest                           ──▶
//	                                   ◀──   interest
type leafShake struct {
	timer   loop.Timer // ends a handshake that takes too long
	nonce   string
	info    LeafInfo // the first line of the hub
	greeted bool     // this hub has sent its first line
	secure  bool     // TLS has begun
	asked   bool     // the hub was asked for WebSocket
	packed  string   // mode of compression that both servers have agreed on; "": none yet
	sent    bool     // CONNECT was sent or has arrived
	who     *account.Identity
}

// connectInfoWait is how long a leaf node waits for the answer to its CONNECT.
const connectInfoWait = 2 * time.Second

// expect ends the link if the next step takes longer than wait.
func (t *leafLink) expect(l *Link, wait time.Duration, why Reason, text string) {
	l.Dispatcher.Loop.AfterFunc(&t.shake.timer, wait, func() { l.Refuse(why, text) })
}

// expectGreeting waits for the INFO of a hub, or for the CONNECT of a leaf node. The time begins again after each
// step that comes before: round trips of TLS and WebSocket do not count.
func (t *leafLink) expectGreeting(l *Link) {
	if t.dial != nil {
		t.expect(l, t.dial.remote.FirstInfoTimeout, ReadError, "")
	} else {
		t.expect(l, t.n.o().AuthTimeout, AuthenticationTimeout, string(AuthenticationTimeout))
	}
}

// Opened implements Dialect.
func (t *leafLink) Opened(l *Link) {
	o := t.n.o()
	t.expectGreeting(l)
	if d := t.dial; d != nil {
		l.Noticef("Leafnode connection created for account: %s (%s) ", d.remote.account(), d.address)
		switch {
		case d.remote.HandshakeFirst, d.url.Scheme == "wss", d.web() && d.remote.TLS != nil:
			t.encrypt(l, nil)
		case d.web():
			t.ask(l)
		}
		return
	}
	l.Noticef("Leafnode connection created ")
	t.shake.nonce = newNonce()
	switch {
	case t.web, o.TLS == nil || !o.HandshakeFirst:
		t.greet(l)
	case o.HandshakeFallback == 0:
		t.encrypt(l, nil)
	default: // a leaf node that sends nothing waits for INFO
		var wait loop.Timer
		l.first = func(b []byte) {
			l.Dispatcher.Loop.Cancel(&wait)
			t.encrypt(l, b)
		}
		l.Dispatcher.Loop.AfterFunc(&wait, o.HandshakeFallback, func() {
			if l.first != nil && !l.closing {
				l.first = nil
				t.expectGreeting(l)
				t.greet(l)
			}
		})
	}
}

// greet sends the first line of a hub. TLS follows if it has not begun.
func (t *leafLink) greet(l *Link) {
	t.shake.greeted = true
	i := t.n.info()
	i.ClientID, i.Nonce = l.Conn.ID(), t.shake.nonce
	if t.web { // TLS is that of the listener for WebSocket
		i.Compression, i.TLSRequired, i.TLSVerify = "", false, false
	}
	l.Send(i.line())
	if t.n.o().TLS != nil && !t.shake.secure && !t.web {
		t.encrypt(l, nil)
	}
}

// encrypt begins TLS. early are bytes of the other server that belong to it.
func (t *leafLink) encrypt(l *Link, early []byte) {
	t.shake.secure = true
	l.Dispatcher.Loop.Cancel(&t.shake.timer) // TLS has a time limit of its own
	l.Debugf("Starting TLS leafnode %s handshake", map[bool]string{true: "client", false: "server"}[t.dial != nil])
	side := t.n.o().TLS
	if t.dial != nil {
		side = t.dial.remote.side(t.dial)
	}
	l.Conn.StartTLS(side, l.Peer.Addr(), early)
}

// Secured implements secured. The handshake of servers continues after that of TLS.
func (t *leafLink) Secured(l *Link) {
	t.expectGreeting(l)
	switch {
	case t.dial == nil && !t.shake.greeted:
		t.greet(l)
	case t.dial != nil && t.dial.web() && !t.shake.asked:
		t.ask(l)
	case t.dial != nil && t.shake.info.ID != "":
		t.agree(l)
	}
}

// Line implements Dialect.
func (t *leafLink) Line(l *Link, f *codec.LinkFrame) {
	switch f.Verb {
	case codec.LinkInfo:
		var i LeafInfo
		if err := json.Unmarshal(f.Arg, &i); err != nil {
			l.Errorf("Invalid leafnode INFO: %v", err)
			l.Close(ProtocolViolation)
			return
		}
		if t.dial != nil {
			t.heardHub(l, &i)
		} else {
			t.heardLeaf(l, &i)
		}
	case codec.LinkConnect:
		t.connect(l, f.Arg)
	}
}

// heardHub handles an INFO line of the hub.
func (t *leafLink) heardHub(l *Link, i *LeafInfo) {
	s, d := &t.shake, t.dial
	switch {
	case t.joined.Load() != nil:
		if !d.remote.IgnoreDiscovered {
			t.n.discovered(d.remote, i)
		}
	case i.ConnectInfo && s.sent:
		t.join(l, i)
	case s.sent:
	case s.info.ID == "":
		if i.ClientID == 0 || i.URLs == nil && !i.InfoOnConnect {
			l.Errorf("attempted to connect to wrong port")
			l.Close(WrongPort)
			return
		}
		s.info = *i
		if t.frames != nil {
			t.frames.limit(i.MaxPayload)
		}
		if !d.remote.IgnoreDiscovered {
			t.n.discovered(d.remote, i)
		}
		if !s.secure && i.TLSRequired && d.remote.Proxy != nil && d.remote.TLS == nil && !d.secure() {
			l.Errorf("TLS configuration mismatch: the hub requires TLS, so the remote with the proxy needs a tls block")
			l.Close(TLSHandshakeError)
			return
		}
		if !s.secure && !d.web() && (i.TLSRequired || d.remote.TLS != nil || d.secure()) {
			l.next = func(rest []byte) { t.encrypt(l, rest) }
			return
		}
		t.agree(l)
	default: // compressed
		s.info.Nonce = i.Nonce
		t.login(l)
	}
}

// agree chooses the compression, and logs in.
func (t *leafLink) agree(l *Link) {
	s, r := &t.shake, t.dial.remote
	own := r.Compression
	if t.dial.web() {
		own = ""
	}
	mode, ok := Agree(own, s.info.Compression)
	if !ok {
		l.Refuse(ProtocolViolation, fmt.Sprintf("unsupported route compression mode %q", s.info.Compression))
		return
	}
	s.packed = mode
	if !Compresses(mode) {
		t.login(l)
		return
	}
	tell := t.n.info()
	tell.ClientID, tell.Compression = s.info.ClientID, mode
	l.Send(tell.line())
	l.compress(mode, r.Thresholds)
	t.expect(l, max(r.FirstInfoTimeout, t.n.o().PingInterval), StaleConnection, "")
}

// login sends CONNECT.
func (t *leafLink) login(l *Link) {
	s, o, r := &t.shake, t.n.o(), t.dial.remote
	who, err := t.dial.sign(s.info.Nonce)
	if err != nil {
		l.Errorf("Leafnode credentials: %v", err)
		l.Close(AuthenticationFailure)
		return
	}
	c := LeafConnect{
		LeafLogin: who, Version: o.Self.Version, ID: o.Self.ID, Name: o.Self.Name, Domain: o.Self.Domain, Cluster: t.n.cluster(), Hub: r.Hub,
		Headers: o.Self.Headers && s.info.Headers, JetStream: o.Self.JetStream, DenyPub: r.DenyImports, Isolate: r.RequestIsolation,
		Compression: l.Compression(), RemoteAccount: r.account(), Protocol: protoLeaf,
	}
	if s.packed == "" {
		c.Compression = "not supported"
	}
	s.sent = true
	l.Send(c.line())
	l.Debugf("Remote leafnode connect msg sent")
	if !s.info.InfoOnConnect {
		t.join(l, &LeafInfo{})
		return
	}
	t.expect(l, connectInfoWait, StaleConnection, "")
}

// heardLeaf handles the INFO line of a leaf node, which has chosen a compression.
func (t *leafLink) heardLeaf(l *Link, i *LeafInfo) {
	s, o := &t.shake, t.n.o()
	if s.sent || s.packed != "" {
		return
	}
	mode, ok := Agree(o.Compression, i.Compression)
	switch {
	case !ok:
		l.Refuse(ProtocolViolation, fmt.Sprintf("unsupported route compression mode %q", i.Compression))
	case !Compresses(mode):
		l.Refuse(AuthenticationFailure, "Authorization Violation")
	default:
		s.packed = mode
		l.compress(mode, o.Thresholds)
		tell := t.n.info()
		tell.ClientID, tell.Nonce, tell.Compression = l.Conn.ID(), s.nonce, mode
		l.Send(tell.line())
	}
}

// connect handles the CONNECT line of a leaf node.
func (t *leafLink) connect(l *Link, arg []byte) {
	if t.dial != nil || t.shake.sent {
		return
	}
	t.shake.sent = true
	var c LeafConnect
	if err := json.Unmarshal(arg, &c); err != nil {
		l.Errorf("Invalid leafnode CONNECT: %v", err)
		l.Close(ProtocolViolation)
		return
	}
	switch {
	case c.Lang != "":
		l.Refuse(WrongPort, "attempted to connect to leaf node port")
		return
	case c.Gateway != "":
		l.Refuse(WrongGateway, fmt.Sprintf("Rejecting connection from gateway %q on the leafnode port", c.Gateway))
		return
	case strings.ContainsAny(c.Cluster, " \t\r\n"):
		l.Refuse(ProtocolViolation, "cluster name cannot contain spaces")
		return
	case c.Cluster != "" && c.Cluster == t.n.cluster():
		l.Refuse(ClusterNamesIdentical, "remote leafnode has same cluster name")
		return
	}
	kind := account.LeafNode
	if t.web {
		kind = account.LeafNodeWS
	}
	client := &account.Client{
		ID: l.Conn.ID(), Type: kind, Peer: l.Peer, Nonce: t.shake.nonce, Name: c.Name, Version: c.Version,
		Credentials: account.Credentials{User: c.User, Pass: c.Password, Token: c.Token, JWT: c.JWT, Nkey: c.Nkey, Sig: c.Sig, ProxySig: c.ProxySig},
	}
	if state, ok := l.Conn.TLSState(); ok {
		client.TLS = &state
	}
	l.Hold()
	t.n.o().Authenticate(l.Conn, client, func(id *account.Identity, err error) {
		l.Dispatcher.Loop.Post(func() {
			l.Release()
			if !l.closing {
				t.admit(l, &c, id, err)
			}
		})
	})
}

// admit answers the CONNECT of a leaf node.
func (t *leafLink) admit(l *Link, c *LeafConnect, id *account.Identity, err error) {
	var acc *delivery.Account
	if err == nil {
		if acc = t.n.account(id.Account); acc == nil {
			err = errors.New("unknown account " + id.Account)
		}
	}
	if err != nil {
		l.Errorf("authentication error")
		l.Debugf("%v", err)
		l.Refuse(AuthenticationFailure, "Authorization Violation")
		return
	}
	var publish, subscribe *account.SubjectPermission
	if p := id.Permissions; p != nil {
		publish, subscribe = p.Publish, p.Subscribe
	}
	i := t.n.info()
	i.ClientID = l.Conn.ID()
	i.ConnectInfo, i.RemoteAccount, i.SystemAccount = true, acc.Name, t.n.system(acc)
	i.Import, i.Export, i.Compression = ruleOf(subscribe), ruleOf(publish), ""
	l.Send(i.line())
	if least := t.n.o().MinVersion; least != "" && olderThan(c.Version, least) {
		l.Refuse(MinimumVersion, fmt.Sprintf("connection rejected since minimum version required is %q", least))
		return
	}
	t.shake.who = id
	t.ready(l, &leafJoined{
		leafPeer: leafPeer{account: acc.Name, name: c.Name, cluster: c.Cluster, remoteAccount: c.RemoteAccount},
		acc:      acc, hub: !c.Hub, isolated: t.n.o().Isolate || c.Isolate, headers: c.Headers, proto: c.Protocol, version: c.Version, user: id.User, proxyKey: id.ProxyKey,
		answers: delivery.NewAnswers(id.Permissions),
		rules:   newLeafRules(denying(subscribe, filled(c.DenyPub, c.RemoteAccount, acc.Name)), publish, t.n.denied(acc), t.n.kept(c.Domain), !c.Hub),
	}, c.Domain, c.JetStream)
}

// join ends the handshake of a leaf node. i is the answer to its CONNECT.
func (t *leafLink) join(l *Link, i *LeafInfo) {
	r, hello := t.dial.remote, &t.shake.info
	acc := t.n.account(r.account())
	if acc == nil {
		l.Errorf("Unable to lookup account %s for solicited leafnode connection: account missing", r.account())
		l.Close(MissingAccount)
		return
	}
	name := i.RemoteAccount
	t.ready(l, &leafJoined{
		leafPeer: leafPeer{account: acc.Name, name: hello.Name, cluster: hello.Cluster, remoteAccount: name, dialled: true},
		acc:      acc, hub: r.Hub, isolated: r.Isolate || t.n.o().Isolate, headers: hello.Headers && t.n.o().Self.Headers, proto: hello.Proto,
		rules: newLeafRules(denying(permissionOf(i.Export), filled(r.DenyExports, acc.Name, name)),
			denying(permissionOf(i.Import), filled(r.DenyImports, acc.Name, name)), t.n.denied(acc), t.n.kept(hello.Domain), r.Hub),
	}, hello.Domain, hello.JetStream)
}

// ready makes the link carry interest and messages. The other server has a JetStream domain, and runs JetStream if streams is set.
func (t *leafLink) ready(l *Link, j *leafJoined, domain string, streams bool) {
	old, replaces, looped := t.n.register(t.id(l), j.leafPeer)
	switch {
	case looped:
		t.refuse(l, ProtocolViolation, loopText(j.acc.Name))
		return
	case replaces:
		l.Warnf("Replacing connection from same server")
		t.n.close(old, DuplicateLeafNode, string(DuplicateLeafNode))
	}
	if !j.acc.Join(true) {
		t.n.forget(t.id(l))
		l.Refuse(TooManyConnections, tooManyText)
		return
	}
	l.Dispatcher.Loop.Cancel(&t.shake.timer)
	if t.dial != nil {
		l.links.dialer.worked(t.dial.at)
	}
	if !j.hub {
		l.kind = hubKind
	}
	l.Neighbour = &delivery.Neighbour{Kind: delivery.KindLeafNode, Name: j.name, Traces: j.proto >= protoTracing}
	l.Cluster, l.Who, l.Account = j.cluster, t.shake.who, j.acc
	l.taker = t.take
	l.parser.MaxPayload = t.n.o().MaxPayload(j.acc)
	if t.frames != nil {
		t.frames.trust()
		t.frames.limit(l.parser.MaxPayload)
	}
	l.BelongTo(j.acc)
	t.joined.Store(j)
	l.Noticef("JetStream using domains: local %q, remote %q", t.n.o().Self.Domain, domain)
	if t.n.system(j.acc) && t.n.sharesDomain(domain, streams) {
		l.Warnf("JetStream is not extended: this server and %q share the system account and the domain %q, but each keeps its own streams. "+
			"Give each server a domain of its own", j.name, domain)
	}
	l.StartPing(t.n.o().PingInterval, t.n.o().MaxPingsOut)
	l.Ready()
	t.importStreams(l)
	t.tellExtras(l)
	x := t.status(l)
	t.n.o().Event(&x, &l.Origin, "")
}

// Pong implements Dialect.
func (t *leafLink) Pong(*Link) {}

// Closed implements Dialect.
func (t *leafLink) Closed(l *Link, why Reason) {
	l.Dispatcher.Loop.Cancel(&t.shake.timer)
	about := ""
	if j := t.joined.Load(); j != nil {
		j.acc.Leave(true)
		x := t.status(l)
		t.n.o().Event(&x, &l.Origin, why)
		about = " - Remote: " + j.name
		if t.dial != nil {
			about += ", Host: " + t.dial.address
		}
	}
	l.Noticef("Leafnode connection closed: %s%s", why, about)
	t.n.closed(t, l)
}

// newNonce returns 15 unpredictable characters.
func newNonce() string {
	var raw [11]byte
	_, _ = rand.Read(raw[:]) // never returns an error
	return base64.RawURLEncoding.EncodeToString(raw[:])
}

// secure reports whether the address asks for TLS.
func (d *leafDial) secure() bool { return d.url.Scheme == "tls" || d.url.Scheme == "wss" }
