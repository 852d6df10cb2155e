package resolver

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/account/claimstore"
	"peregrine/account/operator"
	"peregrine/internal/delivery"
)

// deletion is an operator's request to delete accounts.
type deletion struct {
	jwt.ClaimsData
	token string
	names []string
}

// expired reports whether the request may not be sent any more. As a tombstone, it counts for ever.
func (d *deletion) expired() bool { return d.Expires > 0 && d.Expires <= time.Now().Unix() }

// onDelete deletes accounts if an operator has signed the request.
func (r *folderSource) onDelete(m *delivery.OwnedMessage) {
	c := r.c
	d, err := r.parseDeletion(string(m.Payload))
	if err == nil && d.expired() {
		err = errors.New("delete claim is expired")
	}
	if err == nil {
		err = c.trust().CheckTime(d.Issuer, time.Now())
	}
	if err != nil {
		c.answer(m, "", fmt.Sprintf("delete accounts request by %s failed", d.Subject), err)
		return
	}
	var failed []string
	for _, name := range d.names {
		if err := r.delete(name, &d); err != nil {
			failed = append(failed, err.Error())
		}
	}
	done := len(d.names) - len(failed)
	if len(failed) > 0 {
		c.answer(m, "", fmt.Sprintf("deleted %d accounts, failed for %d", done, len(failed)), errors.New(strings.Join(failed, "\n")))
		return
	}
	c.answer(m, "", fmt.Sprintf("deleted %d accounts", done), nil)
}

// delete deletes one account. The account may be in use although its token has left the folder.
func (r *folderSource) delete(name string, d *deletion) error {
	was, err := r.folder.DeleteBy(name, d.token)
	if errors.Is(err, claimstore.ErrReissued) {
		return err
	}
	if a := r.c.Status(name).Account; (a != nil && a.Claims.IssuedAt <= d.IssuedAt) || was {
		r.c.remove(name)
	}
	return err
}

// parseDeletion parses and checks a request to delete accounts. With an error, the result has at most its claims.
func (r *folderSource) parseDeletion(token string) (d deletion, err error) {
	parsed, err := operator.ParseGeneric(token)
	if err != nil {
		return d, err
	}
	claims, err := operator.VerifyGeneric(parsed, r.c.trust().Key)
	if errors.Is(err, operator.ErrUntrusted) {
		d.Subject = parsed.Subject()
		return d, errors.New("not trusted")
	}
	if err != nil {
		return d, err
	}
	d.ClaimsData = claims.ClaimsData
	d.token = token
	switch {
	case account.KeyID(claims.Subject) != claims.Issuer:
		return d, errors.New("not self signed")
	case claims.NotBefore > time.Now().Unix():
		return d, errors.New("delete claim is not yet valid")
	}
	list, ok := claims.Data["accounts"].([]any)
	if !ok {
		return d, errors.New("malformed request")
	}
	var names []string
	for _, one := range list {
		name, ok := one.(string)
		switch {
		case !ok || !nkeys.IsValidAccountID(name):
			return d, errors.New("malformed request")
		case name == r.c.host.SystemAccount():
			return d, errors.New("not allowed to delete system account")
		}
		names = append(names, name)
	}
	if r.folder.Deletes() == claimstore.NoDeletion {
		return d, errors.New("delete must be enabled in server config")
	}
	d.names = names
	return d, nil
}
