package operator

import (
	"cmp"
	"time"

	"github.com/nats-io/jwt/v2"

	"peregrine/account"
)

// Activates reports whether the activation token of im allows account importer
// to import ex, an export of a. until is the time at which the token expires,
// zero if it never does.
func (a *Account) Activates(ex *account.Export, importer *Account, im *account.Import, now time.Time) (until time.Time, ok bool) {
	if im.Token == "" {
		return time.Time{}, false
	}
	c, err := decode[*jwt.ActivationClaims](im.Token, jwt.ActivationClaim, "activation", a.key)
	if err != nil {
		return time.Time{}, false
	}
	until = unix(c.Expires)
	switch {
	case len(issues(c, now)) > 0, !until.IsZero() && !until.After(now):
	case c.Subject != importer.Name:
	case !a.signedActivation(c), !a.rules.allowed.Allows(algorithmsOf(c)):
	case (c.ImportType == jwt.Service) != im.Service:
	case !jwt.Subject(im.Subject).IsContainedIn(c.ImportSubject):
	case revoked(ex.Revocations, c.Subject, c.IssuedAt):
	default:
		return until, true
	}
	return until, false
}

// signedActivation reports whether c was signed by the account, or in its name
// by one of its signing keys. A key with a scope may only sign users, and with a
// strict operator the account's own key signs nothing.
func (a *Account) signedActivation(c *jwt.ActivationClaims) bool {
	scope, ok := a.Signer(c.Issuer)
	return ok && scope == nil && cmp.Or(c.IssuerAccount, c.Issuer) == a.Name
}

// ActivationsEnd returns the first time after now at which an activation token
// of the account's imports expires. It returns zero if none does.
func (a *Account) ActivationsEnd(now time.Time) (first time.Time) {
	for _, im := range a.Claims.Imports {
		if im == nil || im.Token == "" {
			continue
		}
		parsed, err := parse(im.Token, jwt.ActivationClaim, "activation") // only the exporter can verify it
		if err != nil {
			continue
		}
		if t := unix(parsed.UnverifiedClaims().Claims().Expires); t.After(now) && (first.IsZero() || t.Before(first)) {
			first = t
		}
	}
	return first
}
