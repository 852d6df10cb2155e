package operator

import (
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/jwt/v2"
)

// Errors of accounts.
var (
	// ErrValidation means that an account's token is invalid.
	ErrValidation = errors.New("account validation failed")
	// ErrExpired means that an account's token has expired.
	ErrExpired = errors.New("account expired")
	// ErrMissing means that there is no such account.
	ErrMissing = errors.New("account missing")
)

// Operator is an operator whose accounts this server accepts.
type Operator struct {
	Subject     string // the operator's public key
	SigningKeys []string
	Strict      bool // only signing keys may sign accounts
}

// Trust holds the keys that may sign accounts. It is immutable.
type Trust struct {
	keys   map[string]bool // operator keys and signing keys
	strict map[string]bool // signing keys of strict operators
	first  Operator

	onlyVersion2 bool
}

// NewTrust returns a Trust in keys. operators describe some of these keys in
// more detail. The first operator may push and delete accounts.
func NewTrust(keys []string, operators []Operator) *Trust {
	t := &Trust{keys: make(map[string]bool), strict: make(map[string]bool)}
	for _, k := range keys {
		t.keys[k] = true
	}
	for i, o := range operators {
		if i == 0 {
			t.first = o
		}
		if !o.Strict {
			continue
		}
		for _, k := range o.SigningKeys {
			t.strict[k] = true
		}
	}
	return t
}

// OnlyVersion2 returns a Trust that also refuses accounts, users and activations with the algorithm "ed25519" of version 1.
func (t *Trust) OnlyVersion2() *Trust {
	only := *t
	only.onlyVersion2 = true
	return &only
}

// Trusts reports whether the server accepts accounts that issuer has signed.
func (t *Trust) Trusts(issuer string) bool { return t.keys[issuer] }

// MayDelete reports whether issuer may delete accounts. The signing keys of the
// first operator may do so, and the operator's own key unless the operator is
// strict.
func (t *Trust) MayDelete(issuer string) bool {
	if issuer == t.first.Subject {
		return issuer != "" && !t.first.Strict
	}
	for _, k := range t.first.SigningKeys {
		if k == issuer {
			return true
		}
	}
	return false
}

// HasOperator reports whether there is a key that may push accounts.
func (t *Trust) HasOperator() bool {
	return t.first.Subject != "" && (!t.first.Strict || len(t.first.SigningKeys) > 0)
}

// CheckIssuer refuses accounts that a strict operator signed with its own key.
func (t *Trust) CheckIssuer(c *jwt.AccountClaims) error {
	if t.first.Strict && c.Issuer == t.first.Subject {
		return errors.New("operator requires issuer to be a signing key")
	}
	return nil
}

// Account parses the token of an account and checks it.
//
// Errors: the parser's error for a malformed token, otherwise ErrValidation.
func (t *Trust) Account(token string, now time.Time) (*Account, error) {
	c, err := DecodeAccount(token)
	if err != nil {
		return nil, err
	}
	if checkSize(c) != nil {
		return nil, ErrValidation
	}
	if !t.Trusts(c.Issuer) || len(issues(c, now)) > 0 {
		return nil, ErrValidation
	}
	if t.onlyVersion2 && isVersion1(token) {
		return nil, errVersion1
	}
	a := compile(token, c, t.strict[c.Issuer] || asksForStrictSigning(token))
	a.onlyVersion2 = t.onlyVersion2
	return a, nil
}

// Bootstrap returns an account that has no token yet. Only the account's own
// key signs its users, and only if the first operator's own key is trusted;
// otherwise no key does.
func (t *Trust) Bootstrap(name string) *Account {
	c := jwt.NewAccountClaims(name)
	c.Issuer = t.first.Subject
	return compile("", c, !t.Trusts(c.Issuer))
}

// CheckPush returns an error if a pushed account must not be stored. Whether its
// signer is trusted is checked later, when the account is used.
func CheckPush(c *jwt.AccountClaims) error {
	if err := checkSize(c); err != nil {
		return err
	}
	vr := jwt.CreateValidationResults()
	c.Validate(vr)
	if vr.IsBlocking(false) {
		return fmt.Errorf("validation errors: %v", vr.Errors())
	}
	return checkMappings(c)
}

// linksMax bounds the imports of an account, and its exports, because the
// search for overlaps compares each with every other.
const linksMax = 4096

func checkSize(c *jwt.AccountClaims) error {
	if max(len(c.Imports), len(c.Exports)) > linksMax {
		return fmt.Errorf("validation errors: [more than %d imports or exports]", linksMax)
	}
	return nil
}

// Describe returns the claims in an operator's token, ready for JSON, and the
// log lines about it for the start.
func Describe(token string) (claims any, banner []string, err error) {
	c, err := decode[*jwt.OperatorClaims](token, "operator")
	if err != nil {
		return nil, nil, err
	}
	expires := "Never"
	if c.Expires != 0 {
		expires = time.Unix(c.Expires, 0).String()
	}
	return c, []string{
		fmt.Sprintf("  System  : %q", c.Audience),
		fmt.Sprintf("  Operator: %q", c.Name),
		fmt.Sprintf("  Issued  : %v", time.Unix(c.IssuedAt, 0)),
		"  Expires : " + expires,
	}, nil
}
