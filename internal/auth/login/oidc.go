package login

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"peregrine/account"
	"peregrine/internal/auth/oidc"
)

// ConfigureIssuers applies the issuers of OpenID Connect tokens. nil ends all fetches of their keys. Calls must not overlap.
func (s *Service) ConfigureIssuers(issuers []*oidc.Issuer) { s.verifier.Configure(issuers, s.log) }

// RefusedTokens returns the number of OpenID Connect tokens that have not logged in.
func (s *Service) RefusedTokens() int64 { return s.refusedTokens.Load() }

// Issuers returns the state of each issuer's keys.
func (s *Service) Issuers() []oidc.State { return s.verifier.States() }

// Postponed reports whether a login has failed because the server cannot judge it now. The client must not be told that its
// credentials are wrong, because libraries then stop reconnecting.
func Postponed(err error) bool { return errors.Is(err, oidc.ErrNoJudgement) }

// token returns the secret of a client if that may be an OpenID Connect token. Leaf nodes cannot log in with one, because a link
// has rights that no rule can limit.
func (l *decision) token() string {
	c := l.client
	if len(l.service.host.Settings().Issuers) == 0 || isLeaf(c) {
		return ""
	}
	for _, secret := range []string{c.Token, c.Pass} {
		if oidc.LooksLikeToken(secret) {
			return secret
		}
	}
	return ""
}

// judgeToken runs on a worker. A secret that names no configured issuer goes on to the other kinds of logins.
func (l *decision) judgeToken(secret string) {
	l.service.proofs.yield() // this thread may have taken the CPU of the loop that woke it
	token, err := l.service.verifier.Parse(secret)
	if err != nil {
		l.notToken = err
		l.askDirectory()
		return
	}
	l.service.proofs.yield() // the signature is the longest step
	id, err := token.Verify(time.Now())
	l.service.proofs.yield()
	if !errors.Is(err, oidc.ErrUnknownKey) && !Postponed(err) {
		l.judgedToken(token, id, err)
		return
	}
	token.FetchKeys(func() {
		l.service.proofs.do(l, func() {
			id, err := token.Verify(time.Now())
			l.judgedToken(token, id, err)
		})
	})
}

// judgedToken ends the login. An auth callout service is not asked.
func (l *decision) judgedToken(token *oidc.Token, id *account.Identity, err error) {
	s := l.service
	if Postponed(err) {
		l.answer(nil, fmt.Errorf("OIDC token of issuer %q: %w", token.Issuer(), err)) // no failure of the client
		return
	}
	if err != nil {
		l.done(nil, s.refuseToken(fmt.Errorf("%w (issuer %q)", err, token.Issuer())))
		return
	}
	if l.from.directory().Contents().ProxyRequired && l.client.ProxyKey == "" {
		l.done(nil, &account.Denial{Kind: account.ProxyRequired})
		return
	}
	if o := s.host.Settings().Callout; o != nil && id.Account == cmp.Or(o.Account, account.Global) {
		id = withoutLogins(id, true)
	}
	id.ProxyKey = l.client.ProxyKey
	l.done(s.sharing(id), nil)
}

func (s *Service) refuseToken(why error) *account.Denial {
	s.refusedTokens.Add(1)
	return &account.Denial{Detail: "OIDC token refused: " + why.Error(), Loud: true}
}

// reviewIssuers returns the verdict about m if the issuers decide it. A client whose rules have changed may now belong to
// another account, so it has to reconnect.
func reviewIssuers(before, after Settings, m Member) (v Verdict, decided bool) {
	was, byToken := oidc.IssuerOf(m.Identity, before.Issuers)
	is, _ := oidc.IssuerOf(m.Identity, after.Issuers)
	switch {
	case byToken && m.After.Contents().ProxyRequired && m.Identity.ProxyKey == "":
		return Reconnect, true
	case byToken && was != nil && was.SameLogins(is):
		return Keep, true
	case byToken, len(after.Issuers) > 0 && !before.Required(m.Before):
		return Reconnect, true
	}
	return Keep, false
}
