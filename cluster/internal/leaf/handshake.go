package leaf

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"peregrine/account"
	"peregrine/cluster/internal/compress"
	"peregrine/cluster/internal/dial"
	"peregrine/cluster/internal/link"
	"peregrine/cluster/internal/wire"
	"peregrine/codec"
	"peregrine/internal/base/nonce"
	"peregrine/internal/delivery"
	"peregrine/loop"
)

// handshake is the state of a handshake:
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
type handshake struct {
	timer       loop.Timer // ends a handshake that takes too long, and later a login that expires
	nonce       string
	info        Info   // the first line of the hub; on a hub, only the leaf node's max_payload if it has sent one
	greeted     bool   // this hub has sent its first line
	secure      bool   // TLS has begun
	upgradeSent bool   // the hub was asked for WebSocket
	compression string // mode of compression that both servers have agreed on; "": none yet
	sent        bool   // CONNECT was sent or has arrived
	identity    *account.Identity
	client      *account.Client // the login of a leaf node, for recheckLogin
	checked     *Options        // the options at the last check of that login
}

// connectInfoWait is how long a leaf node waits for the answer to its CONNECT.
const connectInfoWait = 2 * time.Second

// expect ends the link if the next step takes longer than wait.
func (t *dialect) expect(l *link.Link, wait time.Duration, why link.Reason, text string) {
	l.Dispatcher.Loop.AfterFunc(&t.handshake.timer, wait, func() { l.Refuse(why, text) })
}

// expectGreeting waits for the INFO of a hub, or for the CONNECT of a leaf node. The time begins again after each
// step that comes before: round trips of TLS and WebSocket do not count.
func (t *dialect) expectGreeting(l *link.Link) {
	if t.dial != nil {
		t.expect(l, t.dial.remote.FirstInfoTimeout, link.ReadError, "")
	} else {
		t.expect(l, t.n.o().AuthTimeout, link.AuthenticationTimeout, string(link.AuthenticationTimeout))
	}
}

// Opened implements link.Dialect.
func (t *dialect) Opened(l *link.Link) {
	o := t.n.o()
	t.expectGreeting(l)
	if d := t.dial; d != nil {
		if !t.inquires() {
			l.Noticef("Leafnode connection created for account: %s (%s) ", d.remote.account(), d.address)
		}
		switch {
		case d.remote.HandshakeFirst, d.url.Scheme == "wss", d.web() && d.remote.TLS != nil:
			t.encrypt(l, nil)
		case d.web():
			t.requestUpgrade(l)
		}
		return
	}
	l.Noticef("Leafnode connection created ")
	t.handshake.nonce = nonce.New()
	switch {
	case t.web, o.TLS == nil || !o.HandshakeFirst:
		t.greet(l)
	case o.HandshakeFallback == 0:
		t.encrypt(l, nil)
	default: // a leaf node that sends nothing waits for INFO
		var wait loop.Timer
		l.OnNextBytes = func(b []byte) {
			l.Dispatcher.Loop.Cancel(&wait)
			t.encrypt(l, b)
		}
		l.Dispatcher.Loop.AfterFunc(&wait, o.HandshakeFallback, func() {
			if l.OnNextBytes != nil && !l.IsClosing() {
				l.OnNextBytes = nil
				t.expectGreeting(l)
				t.greet(l)
			}
		})
	}
}

// greet sends the first line of a hub. TLS follows if it has not begun.
func (t *dialect) greet(l *link.Link) {
	t.handshake.greeted = true
	i := t.n.info()
	i.ClientID = l.Conn.ID()
	i.Nonce = t.handshake.nonce
	if t.web { // the WebSocket listener has its own TLS settings
		i.Compression = ""
		i.TLSRequired = false
		i.TLSVerify = false
	}
	l.Send(i.line())
	if t.n.o().TLS != nil && !t.handshake.secure && !t.web {
		t.encrypt(l, nil)
	}
}

// encrypt begins TLS. early are bytes of the other server that belong to it.
func (t *dialect) encrypt(l *link.Link, early []byte) {
	t.handshake.secure = true
	l.Dispatcher.Loop.Cancel(&t.handshake.timer) // TLS has a time limit of its own
	l.Debugf("Starting TLS leafnode %s handshake", map[bool]string{true: "client", false: "server"}[t.dial != nil])
	side := t.n.o().TLS
	if t.dial != nil {
		side = t.dial.remote.tlsFor(t.dial)
	}
	l.Conn.StartTLS(side, l.Peer.Addr(), early)
}

// Secured implements link.Dialect. The handshake of the servers continues after the TLS handshake.
func (t *dialect) Secured(l *link.Link) {
	t.expectGreeting(l)
	switch {
	case t.dial == nil && !t.handshake.greeted:
		t.greet(l)
	case t.dial != nil && t.dial.web() && !t.handshake.upgradeSent:
		t.requestUpgrade(l)
	case t.dial != nil && t.handshake.info.ID != "":
		t.negotiateCompression(l)
	}
}

// Line implements link.Dialect.
func (t *dialect) Line(l *link.Link, f *codec.LinkFrame) {
	switch f.Verb {
	case codec.LinkInfo:
		var i Info
		if err := json.Unmarshal(f.Arg, &i); err != nil {
			l.Errorf("Invalid leafnode INFO: %v", err)
			l.Close(link.ProtocolViolation)
			return
		}
		switch {
		case i.Limit != 0 && t.sizes.margin && l.IsReady():
			t.sizes.far.Store(max(i.Limit, 0))
		case i.Siblings != nil && l.IsReady():
			t.takeSiblings(l, i.Siblings)
		case t.dial != nil:
			t.handleHubInfo(l, &i)
		default:
			t.handleLeafInfo(l, &i)
		}
	case codec.LinkConnect:
		t.connect(l, f.Arg)
	}
}

// handleHubInfo handles an INFO line of the hub.
func (t *dialect) handleHubInfo(l *link.Link, i *Info) {
	s := &t.handshake
	d := t.dial
	switch {
	case t.joined.Load() != nil:
		if !d.remote.IgnoreDiscovered {
			t.n.discovered(d.remote, i)
		}
	case i.ConnectInfo && s.sent:
		t.join(l, i)
	case s.sent:
	case s.info.ID == "":
		if i.ClientID == 0 || (i.URLs == nil && !i.InfoOnConnect) {
			l.Errorf("attempted to connect to wrong port")
			l.Close(link.WrongPort)
			return
		}
		if !validClusterName(l, i.Cluster) {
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
			l.Close(link.TLSHandshakeError)
			return
		}
		if !s.secure && !d.web() && (i.TLSRequired || d.remote.TLS != nil || d.secure()) {
			l.OnRest = func(rest []byte) { t.encrypt(l, rest) }
			return
		}
		t.negotiateCompression(l)
	default: // compressed
		s.info.Nonce = i.Nonce
		t.login(l)
	}
}

// validClusterName refuses the link if the other server's cluster has a name that would break the lines sent to routes.
func validClusterName(l *link.Link, name string) bool {
	if strings.ContainsAny(name, " \t\r\n") {
		l.Refuse(link.ProtocolViolation, "cluster name cannot contain spaces")
		return false
	}
	return true
}

// negotiateCompression chooses the compression, and logs in.
func (t *dialect) negotiateCompression(l *link.Link) {
	s := &t.handshake
	r := t.dial.remote
	if t.inquires() {
		t.release(l)
		t.dial.inquiry.Begin(l, s.info.ID, !t.n.ownCluster(&s.info))
		return
	}
	own := r.Compression
	if t.dial.web() {
		own = ""
	}
	mode, ok := compress.Agree(own, s.info.Compression)
	if !ok {
		l.Refuse(link.ProtocolViolation, fmt.Sprintf("unsupported route compression mode %q", s.info.Compression))
		return
	}
	s.compression = mode
	if !compress.Compresses(mode) {
		t.login(l)
		return
	}
	reply := t.n.info()
	reply.ClientID = s.info.ClientID
	reply.Compression = mode
	l.Send(reply.line())
	l.StartCompression(mode, r.Thresholds)
	t.expect(l, r.FirstInfoTimeout+2*dial.Patience, link.StaleConnection, "")
}

// login sends CONNECT.
func (t *dialect) login(l *link.Link) {
	s := &t.handshake
	o := t.n.o()
	r := t.dial.remote
	who, err := t.dial.sign(s.info.Nonce)
	if err != nil {
		l.Errorf("Leafnode credentials: %v", err)
		l.Close(link.AuthenticationFailure)
		return
	}
	c := Connect{
		LeafLogin: who, Version: o.Self.Version, ID: o.Self.ID, Name: o.Self.Name, Domain: o.Self.Domain, Cluster: t.n.cluster(), Hub: r.Hub,
		Headers: o.Self.Headers && s.info.Headers, JetStream: o.Self.JetStream, Isolate: r.RequestIsolation,
		DenyPub:     account.WithLongAcks(r.DenyImports),
		Compression: l.Compression(), RemoteAccount: r.account(), Protocol: protoLeaf, Offer: t.dial.offer,
		Limit: t.n.announced(t.n.account(r.account())), GroupsOnly: true,
	}
	if s.compression == "" {
		c.Compression = "not supported"
	}
	s.sent = true
	l.Send(c.line())
	l.Debugf("Remote leafnode connect msg sent")
	if !s.info.InfoOnConnect {
		t.join(l, &Info{})
		return
	}
	t.expect(l, connectInfoWait, link.StaleConnection, "")
}

// handleLeafInfo handles the INFO line of a leaf node, which has chosen a compression.
func (t *dialect) handleLeafInfo(l *link.Link, i *Info) {
	s := &t.handshake
	o := t.n.o()
	if s.sent || s.compression != "" {
		return
	}
	mode, ok := compress.Agree(o.Compression, i.Compression)
	switch {
	case !ok:
		l.Refuse(link.ProtocolViolation, fmt.Sprintf("unsupported route compression mode %q", i.Compression))
	case !compress.Compresses(mode):
		l.Refuse(link.AuthenticationFailure, "Authorization Violation")
	default:
		s.compression = mode
		s.info.MaxPayload = i.MaxPayload
		l.StartCompression(mode, o.Thresholds)
		reply := t.n.info()
		reply.ClientID = l.Conn.ID()
		reply.Nonce = s.nonce
		reply.Compression = mode
		l.Send(reply.line())
	}
}

// connect handles the CONNECT line of a leaf node.
func (t *dialect) connect(l *link.Link, arg []byte) {
	if t.dial != nil || t.handshake.sent {
		return
	}
	t.handshake.sent = true
	var c Connect
	if err := json.Unmarshal(arg, &c); err != nil {
		l.Errorf("Invalid leafnode CONNECT: %v", err)
		l.Close(link.ProtocolViolation)
		return
	}
	switch {
	case c.Lang == link.ReportsLang:
		t.release(l)
		l.AcceptInquiry(arg)
		return
	case c.Lang != "":
		l.Refuse(link.WrongPort, "attempted to connect to leaf node port")
		return
	case c.Gateway != "":
		l.Refuse(link.WrongGateway, fmt.Sprintf("Rejecting connection from gateway %q on the leafnode port", c.Gateway))
		return
	case !validClusterName(l, c.Cluster):
		return
	case c.Cluster != "" && c.Cluster == t.n.cluster():
		l.Refuse(link.ClusterNamesIdentical, "remote leafnode has same cluster name")
		return
	}
	kind := account.LeafNode
	if t.web {
		kind = account.LeafNodeWS
	}
	client := &account.Client{
		ID: l.Conn.ID(), Type: kind, Peer: l.Peer, Nonce: t.handshake.nonce, Name: c.Name, Version: c.Version,
		User: c.User, Pass: c.Password, Token: c.Token, JWT: c.JWT, Nkey: c.Nkey, Sig: c.Sig,
		ProxySig: c.ProxySig,
	}
	if state, ok := l.Conn.TLSState(); ok {
		client.TLS = &state
	}
	t.handshake.client = client
	t.handshake.checked = t.n.o()
	l.Hold()
	t.n.o().Authenticate(l.Conn, client, func(id *account.Identity, err error) {
		l.Dispatcher.Loop.Post(func() {
			l.Release()
			if !l.IsClosing() {
				t.admit(l, &c, id, err)
			}
		})
	})
}

// admit answers the CONNECT of a leaf node.
func (t *dialect) admit(l *link.Link, c *Connect, id *account.Identity, err error) {
	var acc *delivery.Account
	if err == nil {
		if acc = t.n.account(id.Account); acc == nil {
			err = errors.New("unknown account " + id.Account)
		}
	}
	if err != nil {
		l.Errorf("authentication error")
		l.Debugf("%v", err)
		l.Refuse(link.AuthenticationFailure, "Authorization Violation")
		return
	}
	t.decide(l, c, id, acc, func(a *answer) { t.welcome(l, c, id, acc, a) })
}

// welcome ends the handshake of a hub. a is the answer to the leaf node's offer, or nil.
func (t *dialect) welcome(l *link.Link, c *Connect, id *account.Identity, acc *delivery.Account, a *answer) {
	var publish, subscribe *account.SubjectPermission
	if p := id.Permissions; p != nil {
		publish, subscribe = p.Publish, p.Subscribe
	}
	i := t.n.info()
	i.ClientID = l.Conn.ID()
	i.MaxPayload = t.n.o().MaxPayload(acc)
	i.ConnectInfo = true
	i.RemoteAccount = acc.Name
	i.SystemAccount = t.n.system(acc)
	i.Import = ruleOf(subscribe)
	i.Export = ruleOf(publish)
	i.Compression = ""
	i.Answer = a
	i.GroupsOnly = c.GroupsOnly
	if a == nil {
		a = new(answer)
		c.Offer = nil
	}
	t.learnLimit(c.ID, t.handshake.info.MaxPayload, c.Limit)
	if t.sizes.margin {
		i.Limit = t.n.announced(acc)
		i.InquiryKey = l.OfferInquiries()
	}
	l.Send(i.line())
	if t.refusesVersion(l, c) {
		return
	}
	t.handshake.identity = id
	l.Server = link.ServerOrigin(c.ID)
	t.ready(l, &session{
		account: acc.Name, name: c.Name, cluster: c.Cluster, remoteAccount: c.RemoteAccount,
		acc: acc, hub: !c.Hub, isolated: t.n.o().Isolate || c.Isolate, headers: c.Headers, proto: c.Protocol, version: c.Version,
		user: id.User, proxyKey: id.ProxyKey, groupsOnly: c.GroupsOnly,
		answers: delivery.NewAnswers(id.Permissions), offer: c.Offer, answer: *a,
		rules: newLeafRules(denying(subscribe, withAccountNames(c.DenyPub, c.RemoteAccount, acc.Name)), publish,
			t.n.deniedStreamSubjects(acc, *a), t.n.localStreamSubjects(c.Domain), !c.Hub),
	}, c.Domain, c.JetStream)
	l.AnnounceSource()
	if t.sizes.margin && l.IsReady() {
		l.StartAcceptedChecks()
	}
}

// refusesVersion refuses a leaf node that is older than min_version.
func (t *dialect) refusesVersion(l *link.Link, c *Connect) bool {
	least := t.n.o().MinVersion
	if least == "" || !olderThan(c.Version, least) {
		return false
	}
	l.Refuse(link.MinimumVersion, fmt.Sprintf("connection rejected since minimum version required is %q", least))
	return true
}

// join ends the handshake of a leaf node. i is the answer to its CONNECT.
func (t *dialect) join(l *link.Link, i *Info) {
	r := t.dial.remote
	hello := &t.handshake.info
	acc := t.n.account(r.account())
	if acc == nil {
		l.Errorf("Unable to lookup account %s for solicited leafnode connection: account missing", r.account())
		l.Close(link.MissingAccount)
		return
	}
	name := i.RemoteAccount
	offer := t.dial.offer
	a := i.Answer
	if a == nil || offer == nil || hello.Domain != t.n.o().Self.Domain { // the hub makes the same checks, but may be a stranger's
		offer = nil
		a = new(answer)
	} else if !offer.System {
		a.Extends = false
	}
	t.learnLimit(hello.ID, cmp.Or(i.MaxPayload, hello.MaxPayload), i.Limit)
	t.ready(l, &session{
		account: acc.Name, name: hello.Name, cluster: hello.Cluster, remoteAccount: name, dialled: true,
		acc: acc, hub: r.Hub, isolated: r.Isolate || t.n.o().Isolate, headers: hello.Headers && t.n.o().Self.Headers, proto: hello.Proto,
		offer: offer, answer: *a, groupsOnly: i.GroupsOnly, chooses: t.letsChoose(i),
		rules: newLeafRules(denying(permissionOf(i.Export), withAccountNames(r.DenyExports, acc.Name, name)),
			denying(permissionOf(i.Import), withAccountNames(r.DenyImports, acc.Name, name)), t.n.deniedStreamSubjects(acc, *a),
			t.n.localStreamSubjects(hello.Domain), r.Hub),
	}, hello.Domain, hello.JetStream)
	l.StartChecks(hello.ID, i.InquiryKey, t.dialInquiry)
}

// ready makes the link carry interest and messages. The other server has a JetStream domain, and runs JetStream if streams is set.
func (t *dialect) ready(l *link.Link, j *session, domain string, streams bool) {
	if !l.RecheckCertificate(t.trust()) { // a reload may have come during the handshake
		return
	}
	if j.rules.own != nil { // so no other link has these rules
		j.rules.withoutSessions = !t.n.sharesSessions(j, domain)
	}
	old, replaces, looped := t.n.register(l.ID(), j.leafPeer)
	switch {
	case looped:
		t.refuse(l, link.ProtocolViolation, loopText(j.acc.Name))
		return
	case replaces:
		l.Warnf("Replacing connection from same server %q, cluster %q, account %q. If this repeats, two leaf nodes have that server_name",
			j.name, j.cluster, j.account)
		t.n.close(old, link.DuplicateLeafNode, string(link.DuplicateLeafNode))
	}
	if !j.acc.Join(true) {
		t.n.forget(l.ID())
		l.Refuse(link.TooManyConnections, tooManyText)
		return
	}
	l.Dispatcher.Loop.Cancel(&t.handshake.timer)
	if t.dial != nil {
		l.Registry.Dialer.Worked(t.dial.At)
	}
	if !j.hub {
		l.Traits = hubKind
	}
	l.Neighbour = &delivery.Neighbour{Kind: delivery.KindLeafNode, Name: j.name, Traces: j.proto >= wire.ProtoTracing}
	l.Neighbour.KnowsMarksAndReports = j.groupsOnly
	l.Cluster = j.cluster
	l.Source = j.source()
	l.Who = t.handshake.identity
	l.Account = j.acc
	l.Conn.SetAccount(&j.acc.Memory)
	l.OnMessage = t.handleMessage
	l.Shared = j.answer.Shared
	t.applyLimit(l, j.acc)
	if t.frames != nil {
		t.frames.trust()
		t.frames.limit(t.sizes.own.Load())
	}
	l.BelongTo(j.acc)
	j.domainPrefix = t.n.domainPrefix()
	t.joined.Store(j)
	l.Noticef("JetStream using domains: local %q, remote %q", t.n.o().Self.Domain, domain)
	l.StartPing(t.n.o().PingInterval, t.n.o().MaxPingsOut)
	t.armExpiry(l)
	t.sendSiblings(l)
	l.Ready()
	t.importStreams(l)
	t.sendExtras(l)
	x := t.status(l)
	t.n.o().Event(&x, &l.Origin, "")
	t.extend(l, j, domain, streams)
	t.recheckLogin(l) // a reload may have overtaken the handshake
}

// Closed implements link.Dialect.
func (t *dialect) Closed(l *link.Link, why link.Reason) {
	if t.inquires() {
		t.release(l)
		t.dial.inquiry.End()
		return
	}
	l.Dispatcher.Loop.Cancel(&t.handshake.timer)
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
