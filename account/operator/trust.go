package operator

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/jwt/v2"

	"peregrine/account"
)

// Errors of accounts.
var (
	// ErrValidation means that an account's token is invalid.
	ErrValidation = errors.New("account validation failed")
	// ErrExpired means that an account's token has expired.
	ErrExpired = errors.New("account expired")
	// ErrMissing means that there is no such account.
	ErrMissing = errors.New("account missing")
	// ErrUntrusted means that the issuer of a token is none of the keys that may sign it.
	ErrUntrusted = errors.New("account JWT issuer is not trusted")
)

// Operator is an operator whose accounts this server accepts.
type Operator struct {
	Subject     string // the id of the operator's key
	SigningKeys []string
	Strict      bool // only signing keys may sign accounts

	NotBefore, Expires int64 // Unix seconds; 0: no limit
}

// validAt returns an error outside the time of the operator's token.
func (o *Operator) validAt(now time.Time) error {
	switch {
	case o.Expires > 0 && now.Unix() >= o.Expires:
		return fmt.Errorf("operator %s is not valid: claim is expired", o.Subject)
	case o.NotBefore > now.Unix():
		return fmt.Errorf("operator %s is not valid: claim is not yet valid", o.Subject)
	}
	return nil
}

// Trust holds the keys that may sign accounts. The keys never change. Any goroutine may use it.
type Trust struct {
	keys      map[string]string     // operator keys and signing keys, by their ids
	owners    map[string][]Operator // the operators that name a key, by its id
	operators []Operator
	allowed   account.Algorithms
	verified  verifiedTokens // of accounts
	users     verifiedTokens
}

// NewTrust returns a Trust in public keys. operators describe some of these keys in more detail. Tokens must use the algorithms
// in allowed.
func NewTrust(keys []string, operators []Operator, allowed account.Algorithms) *Trust {
	t := &Trust{keys: make(map[string]string), owners: make(map[string][]Operator), operators: operators, allowed: allowed}
	for _, key := range keys {
		if allowed.Allows(account.AlgorithmOf(key)) {
			t.keys[account.KeyID(key)] = key
		}
	}
	for _, o := range operators {
		for _, key := range append([]string{o.Subject}, o.SigningKeys...) {
			id := account.KeyID(key)
			t.owners[id] = append(t.owners[id], o)
		}
	}
	return t
}

// Key returns the public key of an issuer that may sign accounts, and requests to delete them. It ignores the times of operators.
func (t *Trust) Key(issuer string) (key string, ok bool) {
	key, ok = t.keys[issuer]
	return key, ok
}

// Trusts reports whether Key knows an issuer.
func (t *Trust) Trusts(issuer string) bool { return t.keys[issuer] != "" }

// CheckTime returns an error if the operator of an issuer has expired, or is not valid yet. t may be nil.
func (t *Trust) CheckTime(issuer string, now time.Time) (err error) {
	if t == nil {
		return nil
	}
	for _, o := range t.owners[issuer] {
		if err = o.validAt(now); err == nil {
			return nil
		}
		err = fmt.Errorf("%w; renew the operator's JWT and reload", err)
	}
	return err
}

// CheckOperators returns an error if an operator is not valid now. It passes over those that running has with the same times,
// so that an expired operator does not prevent every reload. running may be nil.
func (t *Trust) CheckOperators(running *Trust, now time.Time) error {
	for _, o := range t.operators {
		same := func(was Operator) bool {
			return was.Subject == o.Subject && was.NotBefore == o.NotBefore && was.Expires == o.Expires
		}
		if running != nil && slices.ContainsFunc(running.operators, same) {
			continue
		}
		if err := o.validAt(now); err != nil {
			return err
		}
	}
	return nil
}

// Warnings returns a log line for each operator that expires.
func (t *Trust) Warnings() (lines []string) {
	for _, o := range t.operators {
		if o.Expires > 0 {
			lines = append(lines, fmt.Sprintf("Operator %s admits no client after %s; renew its JWT and reload",
				o.Subject, unix(o.Expires).UTC().Format(time.RFC3339)))
		}
	}
	return lines
}

// HasOperator reports whether there is a key that may push accounts.
func (t *Trust) HasOperator() bool { return len(t.operators) > 0 && len(t.keys) > 0 }

// DecodeAccount parses an account's token and verifies that a trusted key has signed it. With ErrUntrusted it returns
// unverified claims, which are good only for messages.
func (t *Trust) DecodeAccount(token string) (*jwt.AccountClaims, error) {
	parsed, err := parse(token, jwt.AccountClaim, "account")
	if err != nil {
		return nil, err
	}
	if !t.Trusts(parsed.Issuer()) {
		if c, ok := parsed.UnverifiedClaims().(*jwt.AccountClaims); ok {
			return c, ErrUntrusted
		}
		return nil, ErrValidation
	}
	return verifyOnce[*jwt.AccountClaims](&t.verified, token, parsed, t.Key)
}

// Account parses the token of an account and checks it.
//
// Errors: the parser's error for a malformed token, that of CheckTime or of the algorithm, otherwise ErrValidation.
func (t *Trust) Account(token string, now time.Time) (*Account, error) {
	c, err := t.DecodeAccount(token)
	switch {
	case errors.Is(err, ErrUntrusted):
		return nil, ErrValidation
	case err != nil:
		return nil, err
	case checkSize(c) != nil, len(issues(c, now)) > 0:
		return nil, ErrValidation
	}
	if err := t.CheckIssuer(c, now); err != nil {
		return nil, err
	}
	return compile(token, c, t.rulesFor(token, c)), nil
}

// CheckIssuer returns an error if the trusted key that has signed an account may not do so now, or not with that algorithm.
func (t *Trust) CheckIssuer(c *jwt.AccountClaims, now time.Time) error {
	if err := t.allowed.Check(algorithmsOf(c)); err != nil {
		return err
	}
	return t.CheckTime(c.Issuer, now)
}

// rules are what an account takes over from the Trust.
type rules struct {
	strict  bool // the account's own key signs nothing
	allowed account.Algorithms
}

func (t *Trust) rulesFor(token string, c *jwt.AccountClaims) rules {
	if token == "" { // without a token, the account may have given up its Ed25519 key
		careful := func(o Operator) bool { return o.Strict || account.AlgorithmOf(o.Subject) != account.Ed25519 }
		return rules{len(t.operators) == 0 || slices.ContainsFunc(t.operators, careful), t.allowed}
	}
	strict := slices.ContainsFunc(t.owners[c.Issuer], func(o Operator) bool { return o.Strict })
	return rules{strict || asksForStrictSigning(token, c), t.allowed}
}

// Review applies t to an account that any Trust has accepted, whatever the time. It returns a itself if nothing changes,
// and nil if t does not accept the account.
func (t *Trust) Review(a *Account) *Account {
	if a.Token != "" && (!t.Trusts(a.Claims.Issuer) || !t.allowed.Allows(algorithmsOf(a.Claims))) {
		return nil
	}
	if r := t.rulesFor(a.Token, a.Claims); r != a.rules {
		return compile(a.Token, a.Claims, r)
	}
	return a
}

// Bootstrap returns an account that has no token yet. Only the account's own key signs its users, and only if
// that key and those of all operators use Ed25519, and no operator is strict.
func (t *Trust) Bootstrap(name string) *Account {
	c := jwt.NewAccountClaims(name)
	if len(t.operators) > 0 {
		c.Issuer = t.operators[0].Subject
	}
	return compile("", c, t.rulesFor("", c))
}

// CheckPush returns an error if a pushed account must not be stored.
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
	c, err := decode[*jwt.OperatorClaims](token, jwt.OperatorClaim, "operator", nil)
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
