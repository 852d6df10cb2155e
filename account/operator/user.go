package operator

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"

	"peregrine/account"
)

// Judge checks the tokens of users.
type Judge struct {
	// Lookup returns an account. It may take long. For an expired account it
	// returns an error.
	Lookup func(name string) (*Account, error)
	// Trust tells whether the operator of an account is valid; nil: always.
	Trust *Trust
	// Pinned are the accounts whose users may log in; nil: all accounts.
	Pinned []string
	// Sentinel is the token for clients that send none.
	Sentinel string
	// NotPinned, unless nil, is called for each user of an account that is not
	// pinned.
	NotPinned func()
}

// User is a user whose token was checked.
type User struct {
	Claims *jwt.UserClaims // after applying the scope of the signing key
	// Account is the user's account, or nil if it was not looked up.
	Account *Account
	// Token is the checked token: the client's, or the sentinel.
	Token string
	// Verdict is nil if the user may connect; then Identity is set. Otherwise
	// it is the reason for the refusal.
	Verdict  error
	Identity *account.Identity
}

// User checks the token of c. proxied means that c came through a trusted
// proxy.
//
// If the token is invalid or its account cannot be found, the user is nil and
// the error is the reason. Otherwise the user is not nil, even if it is
// refused, because its account may have an auth callout service that decides
// instead.
func (j *Judge) User(c *account.Client, proxied bool, now time.Time) (*User, error) {
	token := c.JWT
	parsed, err := parse(token, jwt.UserClaim, "user")
	if err != nil && j.Sentinel != "" {
		token = j.Sentinel
		parsed, err = parse(token, jwt.UserClaim, "user")
	} else if err != nil {
		return nil, account.Denied("Authentication requires a user JWT")
	}
	if err != nil {
		return nil, account.Denied(fmt.Sprintf("User JWT not valid: %v", err))
	}
	// The account comes first, because it has the key for the signature.
	a, err := j.accountOf(issuerAccount(parsed), now)
	if err != nil {
		return nil, err
	}
	var verified *verifiedTokens
	if j.Trust != nil {
		verified = &j.Trust.users
	}
	claims, err := verifyOnce[*jwt.UserClaims](verified, token, parsed, a.key)
	switch {
	case errors.Is(err, ErrUntrusted):
		return nil, account.Denied("User JWT issuer is not known")
	case err != nil:
		return nil, account.Denied(fmt.Sprintf("User JWT not valid: %v", err))
	case claims.ProxyRequired && !proxied:
		return nil, &account.Denial{Kind: account.ProxyRequired}
	}
	if list := issues(claims, now); len(list) > 0 {
		return nil, account.Denied("User JWT no longer valid: " + strings.Join(list, ", "))
	}
	u := &User{Claims: claims, Account: a, Token: token}
	u.Verdict = u.judge(c, proxied, now)
	return u, u.Verdict
}

// accountOf returns the account of a user.
func (j *Judge) accountOf(name string, now time.Time) (*Account, error) {
	if j.Pinned != nil && !slices.Contains(j.Pinned, name) {
		if j.NotPinned != nil {
			j.NotPinned()
		}
		return nil, account.Denied(fmt.Sprintf("Account %s not listed as operator pinned account", name))
	}
	a, err := j.Lookup(name)
	if err != nil {
		return nil, account.Denied(fmt.Sprintf("Account JWT lookup error: %v", err))
	}
	if err := j.Trust.CheckTime(a.Claims.Issuer, now); err != nil {
		return nil, &account.Denial{Detail: err.Error(), Loud: true}
	}
	return a, nil
}

// issuerAccount returns the account in whose name a user was signed.
func issuerAccount(user *jwt.UnverifiedToken) string {
	return cmp.Or(user.IssuerAccount(), user.Issuer())
}

// judge makes the checks that need the account.
func (u *User) judge(c *account.Client, proxied bool, now time.Time) error {
	if err := u.scope(); err != nil {
		return account.Denied(err.Error())
	}
	claims := u.Claims
	types, unknown := account.ParseConnectionTypes(claims.AllowedConnectionTypes)
	switch {
	case claims.ProxyRequired && !proxied:
		return &account.Denial{Kind: account.ProxyRequired}
	case expired(u.Account.Claims, now):
		return account.Denied("Account JWT has expired")
	case claims.BearerToken && u.Account.Claims.Limits.DisallowBearer:
		return account.Denied("Account does not allow bearer tokens")
	case len(unknown) > 0 && types == 0:
		return account.Denied(unknownTypes(unknown))
	case !types.Allows(c.Type):
		return account.Denied("Connection type not allowed")
	}
	used := algorithmsOf(claims)
	if !claims.BearerToken {
		if err := c.VerifyNonce(claims.SubjectPublicKey()); err != nil {
			return err
		}
		used |= account.AlgorithmOf(claims.Subject)
	}
	if err := u.Account.rules.allowed.Check(used); err != nil {
		return account.Denied("User JWT not valid: " + err.Error())
	}
	if u.Account.Revoked(claims.Subject, claims.IssuedAt) {
		return account.Denied("User authentication revoked")
	}
	if !fromSource(claims.Src, c.Peer.Addr()) {
		return &account.Denial{Detail: "Bad src Ip " + c.Peer.Addr().Unmap().String(), Loud: true}
	}
	until, open := openFor(claims.Times, claims.Locale, now)
	if !open {
		return &account.Denial{Detail: "Outside connect times", Loud: true}
	}
	u.Identity = u.identity(until)
	u.Identity.Algorithms = used
	return nil
}

func unknownTypes(names []string) string {
	upper := make([]string, len(names))
	for i, n := range names {
		upper[i] = strings.ToUpper(n)
	}
	return fmt.Sprintf("invalid connection types %q", upper)
}

func expired(c *jwt.AccountClaims, now time.Time) bool {
	return c.Expires != 0 && c.Expires <= now.Unix()
}

// scope applies the issuer's scope to the user.
func (u *User) scope() error {
	claims := u.Claims
	scope, _ := u.Account.Signer(claims.Issuer)
	if scope == nil {
		return nil
	}
	if err := scope.ValidateScopedSigner(claims); err != nil {
		return fmt.Errorf("User JWT is not valid: %w", err) //nolint:staticcheck // a log line
	}
	filled, err := filler{claims, u.Account}.fill(scope.Template)
	if err != nil {
		return errors.New("User JWT generated invalid permissions") //nolint:staticcheck // a log line
	}
	claims.UserPermissionLimits = filled
	return nil
}

// identity returns the user's identity. until is the end of the time at which
// the user may be connected.
func (u *User) identity(until time.Time) *account.Identity {
	c := u.Claims
	id := account.NewIdentity(u.Account.Name)
	id.User, id.Label = c.Subject, "jwt:"+c.Subject
	id.MaxSubscriptions, id.MaxPayload = clamp(c.Limits.Subs), clamp(c.Limits.Payload)
	id.Expires = earlier(unix(c.Expires), until)
	id.JWT, id.NameTag, id.Tags = u.Token, c.Name, c.Tags
	if c.IssuerAccount != "" {
		id.IssuedBy = c.Issuer
	}
	id.Key, id.IssuedAt, id.Bearer = c.Subject, c.IssuedAt, c.BearerToken
	id.Permissions = permissions(&c.Permissions)
	if id.Permissions == nil {
		id.Permissions, id.DefaultPermissions = u.Account.Definition.DefaultPermissions, true
	}
	return id
}

func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
