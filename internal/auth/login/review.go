package login

import (
	"cmp"
	"slices"

	"peregrine/account"
	"peregrine/account/operator"
	"peregrine/internal/auth/resolver"
)

// Check returns an error if the account has changed since the decision
// about id, such that id is no longer valid. Loops call it.
func (s *Service) Check(id *account.Identity) error {
	if s.accounts == nil || (id.Configured != nil && id.Account == "") { // the global account has no token
		return nil
	}
	a := s.accounts.Current(id.Account)
	switch {
	case a == nil:
		return account.Denied("Account JWT has expired")
	case id.Key != "" && a.Revoked(id.Key, id.IssuedAt):
		return account.Denied("User authentication revoked")
	case id.Bearer && a.Claims.Limits.DisallowBearer:
		return account.Denied("Account does not allow bearer tokens")
	}
	if id.Key != "" {
		if _, ok := a.Signer(cmp.Or(id.IssuedBy, id.Account)); !ok {
			return account.Denied("User JWT issuer is not known")
		}
	}
	return nil
}

// Member is a client that has logged in, at the time of a reload.
type Member struct {
	Identity    *account.Identity
	Account     string // name of the client's account
	AccountGone bool   // the reload has removed that account
	Claimed     string // the public key that the client sent, or else its user name

	Before, After *account.Directory // of the client's listener
}

// Verdict is what a reload means for a Member.
type Verdict uint8

// The verdicts.
const (
	Keep           Verdict = iota // the identity stays
	Update                        // the client gets another identity in the same account
	Reauthenticate                // the client logs in again, with the credentials that it has sent; it cannot change its account
	Reconnect                     // the connection closes without an error, as in nats-server; the client learns the outcome when it returns
)

// Review returns the verdict about m when the settings change. The identity is set for Update.
func Review(before, after Settings, m Member) (Verdict, *account.Identity) {
	switch {
	case !after.Algorithms.Allows(m.Identity.Algorithms):
		return Reconnect, nil
	case after.Authenticator != nil, !resolver.SameRules(before.Operator, after.Operator):
		return Reauthenticate, nil
	case m.AccountGone:
		return Reconnect, nil
	}
	if v, decided := reviewIssuers(before, after, m); decided {
		return v, nil
	}
	switch {
	case m.Identity.ByService && after.Callout != nil:
		return reviewByService(before, after), nil
	case m.Identity.Configured != nil:
		return reviewUser(m)
	case !sameForAll(m.Before, m.After):
		return reviewWithoutUser(m), nil
	}
	return Keep, nil
}

// reviewByService reviews a client that an auth callout service has admitted. The service is not
// asked again. If its answer could differ now, the client has to reconnect.
func reviewByService(before, after Settings) Verdict {
	if slices.Equal(before.Tags, after.Tags) && before.Directory.SameLogins(after.Directory) &&
		before.VerifiesCertificates == after.VerifiesCertificates {
		return Keep
	}
	return Reconnect
}

// reviewUser reviews a client that logged in as a configured user.
func reviewUser(m Member) (Verdict, *account.Identity) {
	was := m.Identity.Configured
	is := m.After.User(was.ID())
	switch {
	case is == nil || is.AccountName() != m.Account:
		return Reconnect, nil
	case is.Password != was.Password || is.ConnectionTypes != was.ConnectionTypes || is.ProxyRequired != was.ProxyRequired:
		return Reauthenticate, nil
	case !sameSelection(m.Before, m.After):
		return Reauthenticate, nil
	}
	id := *m.Identity
	id.Configured = is
	id.SetPermissions(is.Permissions)
	return Update, &id
}

// sameSelection reports whether both directories are certain to select the same user for a client. With certificates
// they are not, because a new user may match a certificate first.
func sameSelection(old, new *account.Directory) bool {
	a, b := old.Contents(), new.Contents()
	return !a.CertificateMap && !b.CertificateMap && a.MappedTypes == b.MappedTypes && a.NoAuthUser == b.NoAuthUser
}

// sameForAll reports whether both directories treat clients that are no
// configured user alike.
func sameForAll(old, new *account.Directory) bool {
	a, b := old.Contents(), new.Contents()
	return old.Required() == new.Required() && a.User == b.User && a.Password == b.Password && a.Token == b.Token &&
		a.ProxyRequired == b.ProxyRequired && (len(a.Users) > 0) == (len(b.Users) > 0)
}

// reviewWithoutUser reviews a client without a configured user: either no login
// was necessary, or all clients shared one password or token.
func reviewWithoutUser(m Member) Verdict {
	if m.Claimed != "" {
		if u := m.After.User(m.Claimed); u == nil || u.AccountName() != m.Account {
			return Reconnect
		}
	}
	return Reauthenticate
}

// TrustsProxyOf reports whether the client with the identity id used no proxy, or one that is
// trusted. id may be nil.
func (o Settings) TrustsProxyOf(id *account.Identity) bool {
	return id == nil || id.ProxyKey == "" || slices.Contains(o.UsableProxies(), id.ProxyKey)
}

// Cause is the reason why a new token of an account ends a login.
type Cause uint8

// The causes, in the order in which Revocation looks for them.
const (
	NotRevoked      Cause = iota
	BearerForbidden       // the account accepts no bearer tokens any more
	UserRevoked           // the account has revoked the user's token
	SignerChanged         // the key that signed the user's token is gone, or has another scope
)

// Revocation tells whether id loses its login when the token of its account changes.
func Revocation(id *account.Identity, from, to *operator.Account) Cause {
	switch {
	case id.JWT != "" && id.Bearer && to.Claims.Limits.DisallowBearer:
		return BearerForbidden
	case id.Key != "" && to.Revoked(id.Key, id.IssuedAt):
		return UserRevoked
	case id.IssuedBy != "" && !from.SameSigner(to, id.IssuedBy):
		return SignerChanged
	}
	// The key that names an account loses its rights when the account moves to another key, or becomes strict.
	if _, signed := from.Signer(from.Name); signed && id.Key != "" && id.IssuedBy == "" && !from.SameSigner(to, from.Name) {
		return SignerChanged
	}
	return NotRevoked
}

// FollowDefaults returns the identity that replaces id because the default permissions of its
// account have changed. It returns nil if id stays.
func FollowDefaults(id *account.Identity, to *operator.Account) *account.Identity {
	if !id.DefaultPermissions || id.Permissions == to.Definition.DefaultPermissions {
		return nil
	}
	next := *id
	next.SetPermissions(to.Definition.DefaultPermissions)
	if next.Permissions == id.Permissions {
		return nil
	}
	return &next
}
