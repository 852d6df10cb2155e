package oidc

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"peregrine/account"
	"peregrine/internal/base/logging"
)

// Issuer has the settings for the tokens of one issuer. It is immutable.
type Issuer struct {
	Source
	Audience     []string
	OnlyAudience bool // a token with a further audience is refused
	AllowBound   bool // a token that is bound to a key counts as a bearer token
	UserClaim    string
	Rules        []Rule
}

// SameLogins reports whether both issuers give each token the same identity. o may be nil.
func (i *Issuer) SameLogins(o *Issuer) bool {
	return o != nil && slices.Equal(i.Audience, o.Audience) && i.OnlyAudience == o.OnlyAudience && i.AllowBound == o.AllowBound &&
		i.UserClaim == o.UserClaim && slices.EqualFunc(i.Rules, o.Rules, Rule.equal)
}

// IssuerOf returns the issuer whose token has given a client its identity. ok is false for other logins. The issuer is nil if it is
// not among all.
func IssuerOf(id *account.Identity, all []*Issuer) (issuer *Issuer, ok bool) {
	if !strings.HasPrefix(id.Label, labelPrefix) {
		return nil, false
	}
	for _, i := range all {
		if i.URL == id.IssuedBy {
			return i, true
		}
	}
	return nil, true
}

// IssuerURL returns the issuer whose token has given a client its identity; "" for other logins.
func IssuerURL(id *account.Identity) string {
	if !strings.HasPrefix(id.Label, labelPrefix) {
		return ""
	}
	return id.IssuedBy
}

const (
	labelPrefix = "oidc:"
	// clockSkew is the tolerated difference between the clocks of an issuer and this server.
	clockSkew = time.Minute
	// lifeMax keeps the end of a login within the range of timers.
	lifeMax = 10 * 365 * 24 * time.Hour
	// tokenMax bounds a token, in bytes.
	tokenMax = 64 << 10
)

// algorithms are the asymmetric ones. With a symmetric algorithm, a public key would serve as the secret.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

var (
	// ErrOtherIssuer means that a token names no configured issuer.
	ErrOtherIssuer = errors.New("its issuer is not configured")
	// ErrUnknownKey means that the key set lacks the key of a token.
	ErrUnknownKey = errors.New("the issuer has no such key")
	// ErrNoJudgement replaces ErrUnknownKey if the issuer cannot be asked. The token may be valid.
	ErrNoJudgement = errors.New("its key is not known, and the keys cannot be fetched")
)

// Verifier checks tokens. The zero value has no issuers.
type Verifier struct {
	issuers atomic.Pointer[map[string]trusted] // by URL
}

// trusted is an issuer with its keys.
type trusted struct {
	*Issuer
	keys *keySet
}

// Configure replaces the issuers. An issuer whose Source is unchanged keeps its keys; the keys of others are fetched in the
// background. Without issuers, all goroutines end. Calls must not overlap.
func (v *Verifier) Configure(issuers []*Issuer, log logging.NoticeLog) {
	old, next := v.all(), make(map[string]trusted)
	for _, i := range issuers {
		t := trusted{i, old[i.URL].keys}
		if t.keys == nil || t.keys.source != i.Source {
			t.keys = newKeySet(i.Source, log)
		}
		next[i.URL] = t
	}
	v.issuers.Store(&next)
	for url, t := range old {
		if next[url].keys != t.keys {
			t.keys.close()
		}
	}
}

func (v *Verifier) all() map[string]trusted {
	if all := v.issuers.Load(); all != nil {
		return *all
	}
	return nil
}

// State describes the keys of an issuer.
type State struct {
	URL  string
	Keys int  // that can verify tokens
	Up   bool // the last fetch has worked
}

// States returns the state of each issuer, ordered by URL.
func (v *Verifier) States() (all []State) {
	for _, t := range v.all() {
		all = append(all, t.keys.state())
	}
	slices.SortFunc(all, func(a, b State) int { return strings.Compare(a.URL, b.URL) })
	return all
}

// LooksLikeToken reports whether a secret has the form of a signed JWT.
func LooksLikeToken(secret string) bool {
	// The first bytes are a JSON object's brace and a quote or a blank, in base64.
	return (strings.HasPrefix(secret, "ey") || strings.HasPrefix(secret, "ew")) && strings.Count(secret, ".") == 2
}

// Token is a token that names a configured issuer. Its signature is not verified yet.
type Token struct {
	issuer trusted
	signed *jwt.JSONWebToken
}

// Parse finds the issuer of a token. After an error, the secret may still be valid for another kind of login.
func (v *Verifier) Parse(token string) (*Token, error) {
	if len(token) > tokenMax {
		return nil, fmt.Errorf("it has more than %d bytes", tokenMax)
	}
	signed, err := jwt.ParseSigned(token, algorithms)
	if wrong, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return nil, fmt.Errorf("its algorithm %.20q is not asymmetric", wrong.Got)
	}
	var claims struct {
		Issuer string `json:"iss"`
	}
	if err != nil || signed.UnsafeClaimsWithoutVerification(&claims) != nil {
		return nil, errors.New("it is not a well-formed JWT") // the library's text may quote the token
	}
	issuer, ok := v.all()[claims.Issuer]
	if !ok {
		return nil, fmt.Errorf("%w: %.200q", ErrOtherIssuer, claims.Issuer)
	}
	return &Token{issuer, signed}, nil
}

// Issuer returns the URL of the token's issuer.
func (t *Token) Issuer() string { return t.issuer.URL }

// FetchKeys calls done on any goroutine, when the issuer's keys have been fetched again or at once if that is too early (I2).
// done must not wait.
func (t *Token) FetchKeys(done func()) { t.issuer.keys.request(done) }

// Verify returns the identity for which the token stands at the time now.
func (t *Token) Verify(now time.Time) (*account.Identity, error) {
	registered, all, err := t.claims()
	if err != nil {
		return nil, err
	}
	if err := t.issuer.checkKind(t.signed.Headers[0], all); err != nil {
		return nil, err
	}
	end, err := t.validUntil(registered, now)
	if err != nil {
		return nil, err
	}
	id, err := t.issuer.identify(all)
	if err == nil {
		id.Expires = end
	}
	return id, err
}

// claims verifies the signature.
func (t *Token) claims() (registered jwt.Claims, all claims, err error) {
	header := t.signed.Headers[0]
	keys, lastErr := t.issuer.keys.find(header.KeyID, header.Algorithm)
	for _, key := range keys {
		if err = t.signed.Claims(key.Key, &registered, &all); err == nil {
			return registered, all, nil
		}
	}
	switch {
	case err != nil && !errors.Is(err, jose.ErrCryptoFailure):
		err = errors.New("its header or its claims are malformed")
	case len(keys) > 0 && header.KeyID != "":
		err = errors.New("its signature is wrong")
	case lastErr != nil:
		err = fmt.Errorf("%w: %w", ErrNoJudgement, lastErr)
	default:
		err = fmt.Errorf("%w: %.80q for %s", ErrUnknownKey, header.KeyID, header.Algorithm)
	}
	return registered, nil, err
}

// validUntil checks the audience and the times, and returns the end of the login. A token that only clockSkew admits ends with
// that allowance.
func (t *Token) validUntil(c jwt.Claims, now time.Time) (end time.Time, err error) {
	if c.Expiry == nil {
		return end, errors.New("it has no claim exp")
	}
	at := func(d *jwt.NumericDate) string { return d.Time().UTC().Format(time.RFC3339) }
	switch err := c.ValidateWithLeeway(jwt.Expected{Issuer: t.issuer.URL, AnyAudience: t.issuer.Audience, Time: now}, clockSkew); {
	case errors.Is(err, jwt.ErrInvalidAudience):
		return end, fmt.Errorf("its audience is %.200q instead of %q", strings.Join(c.Audience, ", "), strings.Join(t.issuer.Audience, ", "))
	case errors.Is(err, jwt.ErrExpired):
		return end, fmt.Errorf("it expired at %s", at(c.Expiry))
	case errors.Is(err, jwt.ErrNotValidYet):
		return end, fmt.Errorf("it is not valid before %s", at(c.NotBefore))
	case errors.Is(err, jwt.ErrIssuedInTheFuture):
		return end, fmt.Errorf("it was issued in the future, at %s", at(c.IssuedAt))
	case err != nil:
		return end, err
	}
	for _, audience := range c.Audience {
		if t.issuer.OnlyAudience && !slices.Contains(t.issuer.Audience, audience) {
			return end, fmt.Errorf("it has the further audience %.200q: add that to audience", audience)
		}
	}
	if end = c.Expiry.Time(); !end.After(now) {
		return end.Add(clockSkew), nil
	}
	return now.Add(min(end.Sub(now), lifeMax)), nil
}
