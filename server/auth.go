package server

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/auth/login"
	"peregrine/internal/base/nonce"
	"peregrine/internal/certs"
	"peregrine/internal/protocols/httpapi"
	"peregrine/loop"
	"peregrine/server/internal/listener"
)

// authState is the state of a session's login.
type authState struct {
	timer    loop.Timer // until CONNECT, and after the login until the identity or the certificate expires
	nonce    string
	awaiting bool            // only CONNECT is accepted
	again    bool            // a reload has begun the present login
	told     bool            // the connect event was published
	attempt  *login.Attempt  // the login that waits for its decision; nil: none
	maxSubs  int64           // account.NoLimit: none
	denial   *account.Denial // why the client was refused
}

// held reports whether the session waits for the decision about its login.
func (a *authState) held() bool { return a.attempt != nil }

// applicant is a session as package login sees it.
type applicant struct{ *session }

func (a applicant) Directory() *account.Directory { return a.directoryOf(a.w.srv.options()) }
func (a applicant) Describe() *account.Client     { return a.client() }
func (a applicant) Closing() bool                 { return a.stage.closing }
func (a applicant) Probe()                        { a.send(codec.AppendPing(nil)) }
func (a applicant) TimedOut()                     { a.authTimeout() }

// startAuth sets the limits of a new session, and its nonce if clients have to
// sign one.
func (c *session) startAuth() {
	c.applyLimits()
	if c.w.srv.options().nonceNeeded() {
		c.auth.nonce = nonce.New()
	}
}

// startAwaiting accepts only CONNECT from now on, and closes the session if
// CONNECT does not arrive within AuthTimeout.
func (c *session) startAwaiting() {
	c.auth.awaiting = true
	c.w.Loop.AfterFunc(&c.auth.timer, c.authTimeLimit(), c.authTimeout)
}

// authTimeLimit returns the time that the client has to send its credentials.
func (c *session) authTimeLimit() time.Duration {
	o := c.w.srv.options()
	own := c.settings(o)
	if own.anonymousTimeout != 0 && !c.authRequired() {
		return own.anonymousTimeout
	}
	return cmp.Or(own.authTimeout, o.AuthTimeout)
}

// overWeb reports whether the client came in by the listener for WebSocket.
func (c *session) overWeb() bool { return c.kind == account.WebSocket && c.pipe() == nil }

// directoryOf returns the directory in o that decides about c.
func (c *session) directoryOf(o *Options) *account.Directory {
	if c.kind == account.MQTTWS {
		return o.MQTT.webDirectory
	}
	return c.settings(o).directory
}

// authRequired reports whether the client has to log in.
func (c *session) authRequired() bool {
	o := c.w.srv.options()
	return o.login().Required(c.directoryOf(o))
}

// AuthRequired reports whether clients have to log in. A no_auth_user counts as a login.
func (s *Server) AuthRequired() bool {
	o := s.options()
	return o.login().Required(o.Directory)
}

// authAnnounced is the value of auth_required in the first INFO, which may
// differ from authRequired.
func (c *session) authAnnounced() bool {
	o := c.w.srv.options()
	return o.login().External() || c.directoryOf(o).Announced() || len(o.OIDC) > 0 && c.directoryOf(o).Contents().NoAuthUser == "" ||
		c.overWeb() && c.authRequired()
}

func (o *Options) nonceNeeded() bool {
	return o.AlwaysNonce || o.Operator != nil || len(o.TrustedProxies) > 0 || o.Directory.NonceNeeded()
}

func (c *session) authTimeout() { c.closeWith(errAuthTimeout, AuthenticationTimeout) }
func (c *session) authExpired() { c.closeWith(errAuthExpired, AuthenticationExpired) }

// mayStart reports whether a session that has to log in may begin with the byte
// first. Only CONNECT may come first, unless no_auth_user names a configured
// user: then the session becomes that user. The session may be held afterwards,
// until its authenticator answers.
func (c *session) mayStart(first byte) bool {
	if first == 'C' || first == 'c' {
		return true
	}
	d := c.directoryOf(c.w.srv.options())
	u := d.User(d.Contents().NoAuthUser)
	if u == nil || u.Nkey != "" || u.ProxyRequired || !u.ConnectionTypes.Allows(c.kind) {
		c.denied(account.Denied(""))
		return false
	}
	c.stage.connected = true
	c.authenticate(func() { c.identify(false) })
	return !c.auth.held() && !c.stage.closing
}

// client describes the client for an authenticator.
func (c *session) client() *account.Client {
	o := c.connect
	return &account.Client{
		ID: c.Conn.ID(), Type: c.kind, Peer: c.Peer, TLS: c.tlsState(), Nonce: c.auth.nonce,
		Credentials: o.credentials(),
		Name:        o.Name, Lang: o.Lang, Version: o.Version, Protocol: o.Protocol, Headers: c.request.shown(),
		MQTTClientID: c.protocol.ClientID(),
	}
}

// credentials returns the fields that the login depends on.
func (o *connectOptions) credentials() account.Credentials {
	return account.Credentials{User: o.User, Pass: o.Pass, Token: o.Token, Nkey: o.Nkey, JWT: o.JWT, Sig: o.Sig, ProxySig: o.ProxySig}
}

// authenticate logs the client in and then calls after, perhaps in a later turn.
// The session parses nothing until the decision has come.
func (c *session) authenticate(after func()) {
	c.auth.awaiting = false
	c.w.Loop.Cancel(&c.auth.timer)
	o, given := c.w.srv.options(), c.connect.credentials()
	if o.login().Anonymous(c.directoryOf(o), &given) {
		c.decided(account.Anybody, nil, after)
		return
	}
	c.auth.attempt = c.w.srv.logins.Begin(c.Conn, applicant{c}, func(id *account.Identity, err error) {
		c.auth.attempt = nil
		c.decided(id, err, after)
	})
}

// decided gives the session its identity and calls after, or closes the
// connection if err is set or the identity cannot be used.
func (c *session) decided(id *account.Identity, err error, after func()) {
	again := c.auth.again
	c.auth.again = false
	if again && err == nil && id != nil && c.w.srv.accounts.find(id.Account) != c.Account {
		c.close(ClientClosed) // the subscriptions belong to the old account
		return
	}
	if login.Postponed(err) {
		postponeLogin(c, err)
		return
	}
	if err == nil {
		err = c.become(id)
	}
	if err != nil {
		c.tellAccountAuthError(c.denied(err))
		return
	}
	c.tellConnect()
	after()
	if c.auth.maxSubs == 0 && !c.stage.closing {
		c.tooManySubs() // no subscription is allowed
	}
}

// postponeLogin closes a session whose login cannot be judged now. A NATS client gets no error, because libraries take
// errors that they do not know for final.
func postponeLogin(c *session, err error) {
	c.debugf("%v", err)
	if c.pipe() != nil {
		c.sendErr(httpapi.LoginUnavailable)
	}
	c.close(listener.LoginUnavailable)
}

// become gives the session an identity. If it returns an error, the session is
// unchanged.
func (c *session) become(id *account.Identity) error {
	if id == nil {
		return account.Denied("no identity")
	}
	a := c.w.srv.accounts.find(id.Account)
	if a == nil {
		return &account.Denial{Kind: account.AccountGone, Detail: "account " + id.Account + " does not exist"}
	}
	if err := c.w.srv.logins.Check(id); err != nil {
		return err
	}
	// An HTTP connection outlives its sessions, and each further CONNECT cancels the timer.
	if end := certs.LimitToPeer(time.Time{}, c.tlsState()); !end.IsZero() && time.Now().After(end) {
		return &account.Denial{Loud: true, Detail: "The client's certificate has expired"}
	}
	if !c.joinRates(a, rateUser(id)) {
		detail := "maximum connections of rate_limits exceeded - Account:" + a.Name
		if id.Label != "" {
			detail += " - " + id.Label
		}
		return &account.Denial{Kind: account.TooManyConnections, Detail: detail}
	}
	if !c.moveTo(a) {
		return &account.Denial{Kind: account.TooManyConnections}
	}
	c.tellJWT(id)
	c.Who = id
	c.applyLimits()
	c.SetPermissions(id.Permissions)
	c.closeAt(id.Expires)
	return nil
}

// closeAt ends the session at a time, or earlier if its certificate expires. The zero time means never.
func (c *session) closeAt(end time.Time) {
	c.w.Loop.Cancel(&c.auth.timer)
	if end = certs.LimitToPeer(end, c.tlsState()); !end.IsZero() {
		c.w.Loop.AfterFunc(&c.auth.timer, max(time.Until(end), 0), c.authExpired)
	}
}

// denied closes the connection of a refused client. It returns the account that
// receives the event about it, or nil, and the reason for that event.
func (c *session) denied(err error) (acc *liveAccount, reason string) {
	d := denialOf(err)
	c.auth.denial = d
	if d.Kind == account.TooManyConnections {
		c.sendErr(errMaxAccountConnections)
		c.errorf("%s", cmp.Or(d.Detail, c.blamed(errMaxAccountConnections)))
		c.close(MaxAccountConnectionsExceeded)
		return nil, ""
	}
	c.w.srv.failedLogins.Add(1)
	switch {
	case d.Detail == "":
	case d.Loud:
		c.errorf("%s", d.Detail)
	default:
		c.debugf("%s", d.Detail)
	}
	if r := c.request; r != nil && r.ignored != "" {
		c.errorf("%s", r.ignored)
	}
	if who := c.client().Claimed(); who != "" {
		c.errorf("authentication error - %s", who)
	} else {
		c.errorf("authentication error")
	}
	c.sendErr(errAuthorization)
	r, reason := reasonsOf(d)
	c.close(r)
	c.tellAuthError(r)
	if d.Account != "" {
		return c.w.srv.accounts.find(d.Account), reason
	}
	return c.Account, reason
}

// denialOf converts the error of an authenticator.
func denialOf(err error) *account.Denial {
	if d, ok := errors.AsType[*account.Denial](err); ok {
		return d
	}
	return account.Denied(err.Error())
}

// reasonsOf returns why a refused connection is closed, and the reason for the event in an account.
func reasonsOf(d *account.Denial) (r Reason, event string) {
	r = AuthenticationFailure
	switch d.Kind {
	case account.ProxyNotTrusted:
		r = ProxyNotTrusted
	case account.ProxyRequired:
		r = ProxyRequired
	}
	if d.Account != "" && (d.Reason != "" || d.Unjudged) {
		return r, d.Reason
	}
	return r, r.String()
}

// whoText returns the log's text for the session's user.
func (c *session) whoText() string {
	id := c.Who
	if id == nil || id.Label == "" {
		return `User "N/A"`
	}
	kind, _, _ := strings.Cut(id.Label, ":")
	switch kind {
	case "nkey":
		return fmt.Sprintf("Nkey %q", id.User)
	case "jwt":
		return fmt.Sprintf("JWT User %q", id.User)
	case "token":
		return fmt.Sprintf("Token %q", id.User)
	}
	return fmt.Sprintf("User %q", id.User)
}

// applyLimits sets the session's limits: for each, the lowest of the server's,
// the account's and the user's.
func (c *session) applyLimits() {
	o := c.w.srv.options()
	limits := &c.Account.Definition.Load().Limits
	subs, payload := int64(account.NoLimit), int64(o.MaxPayload)
	if o.MaxSubs > 0 {
		subs = int64(o.MaxSubs)
	}
	subs = tighter(subs, limits.Subscriptions)
	payload = tighter(payload, limits.Payload)
	if id := c.Who; id != nil {
		subs = tighter(subs, id.MaxSubscriptions)
		payload = tighter(payload, id.MaxPayload)
	}
	c.auth.maxSubs = subs
	c.parser.MaxPayload = int32(payload)
	if p := c.pipe(); p != nil {
		p.maxPayload.Store(int32(payload))
	}
}

// tighter returns the lower of two limits. A negative value is no limit.
func tighter(a, b int64) int64 {
	switch {
	case b < 0:
		return a
	case a < 0:
		return b
	}
	return min(a, b)
}
