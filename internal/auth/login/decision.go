package login

import (
	"encoding/base64"
	"errors"
	"sync/atomic"
	"time"

	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/account/operator"
	"peregrine/internal/auth/resolver"
	"peregrine/loop"
)

// decision is one login on its way through the server's own rules. One goroutine at a time works on it.
//
//	proxy ─▶ decide ─▶ conclude ─▶ done
//	            │          └─▶ a service is asked          (turns: callouts)
//	            ├─▶ signatures, JWTs, OpenID Connect       (proofs)
//	            ├─▶ a resolver is asked for an account     (turns: lookups)
//	            └─▶ a password hash                        (turns: hashes)
type decision struct {
	service *Service
	conn    *loop.Conn
	from    requester
	client  *account.Client
	answer  func(*account.Identity, error)
	gone    atomic.Bool // the connection has ended, so its login needs no decision
	// ownUsers is set if the directory alone decides, without operators and auth callouts. See LinkUsers.
	ownUsers bool
	// notToken is the reason why a secret with the form of a JWT is no OpenID Connect token. It explains a refusal.
	notToken error
}

// requester is the connection that a decision is for.
type requester interface {
	// directory returns the present directory of the connection's listener. Any goroutine.
	directory() *account.Directory
	// presence tells whether the peer still waits. PeerDone means that this is not known yet. On the loop.
	presence() loop.PeerState
}

// done ends the login.
func (l *decision) done(id *account.Identity, err error) {
	if err == nil && id != nil && id.Algorithms != 0 {
		if why := l.service.host.Settings().Algorithms.Check(id.Algorithms); why != nil {
			id, err = nil, account.Denied(why.Error())
		}
	}
	if d, ok := errors.AsType[*account.Denial](err); !ok || !d.Unjudged {
		l.service.failures.note(l.client.Peer.Addr(), l.claimed(), err != nil)
	}
	if d, ok := errors.AsType[*account.Denial](err); ok && l.notToken != nil && d.Kind == account.BadCredentials && d.Detail == "" {
		err = l.service.refuseToken(l.notToken)
	}
	l.answer(id, err)
}

// claimed returns the key or the user name that the client sent.
func (l *decision) claimed() string {
	if c := l.client; c.Nkey != "" {
		return c.Nkey
	}
	return l.client.User
}

// await runs a slow part of the login when its turn in q has come.
func (l *decision) await(q *turns, run func()) {
	all, named := l.service.failures.of(l.client.Peer.Addr(), l.claimed())
	k := &check{all: all, named: named, gone: &l.gone, run: run}
	k.there = func() bool { return l.there(func() { q.add(k) }) }
	q.add(k)
}

// there reports whether the client is still connected and waits for its login. The
// login of a client that has left is dropped without further work. If the loop cannot
// tell yet, there returns false and the loop calls again after probeWait. A worker
// calls there, which asks the session's loop and waits for its answer.
func (l *decision) there(again func()) bool {
	answer := make(chan bool, 1)
	on := l.conn.Loop()
	posted := on.Post(func() {
		state := l.from.presence()
		if state == loop.PeerDone {
			on.AfterFunc(new(loop.Timer), probeWait, again)
		}
		answer <- state == loop.PeerThere
	})
	if !posted {
		return false
	}
	select {
	case yes := <-answer:
		return yes
	case <-l.service.quit:
		return false
	}
}

// authenticator returns the authenticator that replaces the server's own rules, or l itself.
func (l *decision) authenticator() Authenticator {
	if a := l.service.host.Settings().Authenticator; a != nil {
		return a
	}
	return l
}

// Authenticate implements Authenticator for the server's own rules: trusted proxies
// first, then the directory or the accounts' tokens, then an auth callout. Workers
// do the slow parts.
func (l *decision) Authenticate(c *account.Client, answer func(*account.Identity, error)) {
	s := l.service
	l.client, l.answer = c, answer
	if c.ProxySig == "" || len(s.host.Settings().TrustedProxies) == 0 {
		l.decide()
		return
	}
	s.proofs.do(l, func() {
		key := s.proxyKey(c)
		if key == "" {
			l.done(nil, &account.Denial{Kind: account.ProxyNotTrusted, Detail: "proxy is not trusted"})
			return
		}
		proxied := *c
		proxied.ProxyKey = key
		l.client = &proxied
		l.answer = func(id *account.Identity, err error) {
			if d, ok := errors.AsType[*account.Denial](err); ok {
				known := *d
				known.ProxyKey = key
				err = &known
			}
			answer(id, err)
		}
		l.decide()
	})
}

// proxyKey returns the key of the trusted proxy that signed the client's nonce,
// or "" if none did.
func (s *Service) proxyKey(c *account.Client) string {
	sig, err := base64.RawURLEncoding.DecodeString(c.ProxySig)
	if err != nil || c.Nonce == "" {
		return ""
	}
	for _, key := range s.host.Settings().UsableProxies() {
		pub, err := nkeys.FromPublicKey(key)
		if err != nil {
			continue
		}
		if pub.VerifyWithContext([]byte(c.Nonce), sig, account.NonceContext(pub, nkeys.ContextProxyAuthNonceV1)) == nil {
			return key
		}
	}
	return ""
}

// finding is the server's own decision about a client, before an auth callout.
type finding struct {
	id   *account.Identity
	err  error
	user *operator.User // in operator mode, if the client's token belongs to a known account

	// Without operators:
	directory  *account.Directory // of the client's listener
	configured *account.User      // see account.Decision.User
}

// needsProxy reports whether the server's own rules demand a trusted proxy of a client that has used none.
// An auth callout service cannot lift that.
func (v finding) needsProxy() bool {
	d, denied := errors.AsType[*account.Denial](v.err)
	return denied && d.Kind == account.ProxyRequired || v.configured != nil && v.configured.ProxyRequired
}

// decide finds the client's identity by the server's own rules.
func (l *decision) decide() {
	s := l.service
	if s.accounts != nil && !l.ownUsers {
		s.proofs.do(l, l.judge)
		return
	}
	if token := l.token(); token != "" {
		s.proofs.do(l, func() { l.judgeToken(token) })
		return
	}
	l.askDirectory()
}

// askDirectory decides by the configured users.
func (l *decision) askDirectory() {
	s, d := l.service, l.from.directory()
	r := d.Decide(l.client)
	if !d.Required() && len(s.host.Settings().Issuers) > 0 { // a directory without users admits everybody
		r = account.Decision{Err: account.Denied("")}
	}
	s.noteDecision(l.client, &r)
	v := finding{id: r.Identity, err: r.Err, directory: d, configured: r.User}
	if r.Proof == nil {
		l.conclude(v)
		return
	}
	prove := func() {
		if err := r.Proof(); err != nil {
			v.id, v.err = nil, err
		}
		l.conclude(v)
	}
	if r.Hashes {
		l.await(&s.hashes, prove)
	} else {
		s.proofs.do(l, prove)
	}
}

// noteDecision logs the notes and the warning of a directory's decision.
func (s *Service) noteDecision(c *account.Client, r *account.Decision) {
	if s.host.Settings().Debug {
		for _, note := range r.Notes {
			s.log.Debugf("%s - cid:%d - %s", c.Peer, c.ID, note)
		}
	}
	if r.Warning != "" {
		s.log.Warnf("%s", r.Warning)
	}
}

// judge decides by the client's token, when the server has synchronized its accounts.
func (l *decision) judge() {
	s := l.service
	if s.accounts.Synchronized() {
		l.judgeNow()
		return
	}
	l.await(&s.lookups, func() {
		s.accounts.AwaitSynchronization()
		s.proofs.do(l, l.judgeNow)
	})
}

// judgeNow is judge without that wait. If the client's account has to be fetched first,
// the fetch waits for its turn, because it may take long.
func (l *decision) judgeNow() {
	s, missing := l.service, ""
	u, err := l.judgeBy(func(name string) (*operator.Account, error) {
		a, err := s.accounts.Loaded(name)
		if errors.Is(err, resolver.ErrNotLoaded) {
			missing = name
		}
		return a, err
	})
	if missing == "" {
		l.judged(u, err)
		return
	}
	l.await(&s.lookups, func() {
		a, err := s.accounts.Lookup(missing)
		s.proofs.do(l, func() { l.judged(l.judgeBy(func(string) (*operator.Account, error) { return a, err })) })
	})
}

func (l *decision) judgeBy(lookup func(string) (*operator.Account, error)) (*operator.User, error) {
	s := l.service
	mode := s.host.Settings().Operator
	j := operator.Judge{
		Lookup: lookup, Trust: mode.Trust, Pinned: mode.Pinned, Sentinel: mode.Sentinel,
		NotPinned: func() { s.notPinned.Add(1) },
	}
	return j.User(l.client, l.client.ProxyKey != "", time.Now())
}

func (l *decision) judged(u *operator.User, err error) {
	v := finding{err: err, user: u}
	if err == nil {
		v.id = u.Identity
	}
	l.conclude(v)
}

// calloutsMax bounds the callout questions that wait for an answer.
const calloutsMax = 4096

// conclude asks the auth callout service about the client, if there is one for
// it. Otherwise v is the final decision.
func (l *decision) conclude(v finding) {
	s, c := l.service, l.client
	if v.id != nil && v.id.ProxyKey != c.ProxyKey {
		id := *v.id // others may share it
		id.ProxyKey = c.ProxyKey
		v.id = &id
	}
	if l.ownUsers {
		l.concludeOwnUser(v)
		return
	}
	service, asked := s.calloutFor(c, v)
	if service == nil {
		l.done(s.sharing(v.id), v.err)
		return
	}
	finish := func(id *account.Identity, err error) {
		if err == nil && s.receivesQuestions(id.Account, service) {
			id = withoutLogins(id, asked)
		}
		if d, ok := errors.AsType[*account.Denial](err); ok && d.Account == "" { // one of the service's own users
			told := *d
			told.Account = service.Account
			err = &told
		}
		l.done(s.sharing(id), err)
	}
	if !asked {
		finish(v.id, v.err)
		return
	}
	l.await(&s.callouts, func() {
		over := make(chan struct{})
		s.callout(service, c, v, func(id *account.Identity, err error) {
			finish(id, err)
			close(over)
		})
		<-over
	})
}

// sharing lets id use the same permission object as other clients with equal
// permissions. It leaves alone permissions that are shared already: those of
// configured users and the defaults of accounts. id may be nil.
func (s *Service) sharing(id *account.Identity) *account.Identity {
	if id != nil && id.Permissions != nil && id.Configured == nil && (!id.DefaultPermissions || id.Withheld != nil) {
		id.Permissions = s.permissions.Of(id.Permissions)
	}
	return id
}

// receivesQuestions reports whether callout questions are published in the account name:
// it is the account of service, or in operator mode has a callout service of its
// own.
func (s *Service) receivesQuestions(name string, service *operator.Callout) bool {
	if name == service.Account || s.accounts == nil {
		return name == service.Account
	}
	a := s.accounts.Current(name)
	return a != nil && a.External() != nil
}

var (
	// loginsOfOthers keeps clients from reading the callout questions about others,
	// which contain passwords, and from answering in the place of the service.
	loginsOfOthers = &account.Withheld{
		Publish:   []string{operator.CalloutSubject, operator.CalloutAnswers},
		Subscribe: []string{operator.CalloutSubject, operator.CalloutAnswers},
	}
	// questions keeps the service itself, which reads questions and answers
	// them, from publishing questions.
	questions = &account.Withheld{Publish: []string{operator.CalloutSubject}}
)

// withoutLogins returns id without the permissions to interfere with auth
// callouts. asked is false for the service itself.
func withoutLogins(id *account.Identity, asked bool) *account.Identity {
	next := *id
	if next.Withheld = questions; asked {
		next.Withheld = loginsOfOthers
	}
	next.SetPermissions(id.Permissions)
	return &next
}
