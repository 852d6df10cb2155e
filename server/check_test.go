package server

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/account"
	"peregrine/account/operator"
	"peregrine/loop/gnet"
)

// signedAccount returns the key of a new account and its token.
func signedAccount(t *testing.T, by nkeys.KeyPair, name string, expires time.Duration) (key, token string) {
	t.Helper()
	pair, err := nkeys.CreateAccount(nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	if key, err = pair.PublicKey(); err != nil {
		t.Fatal(err)
	}
	c := jwt.NewAccountClaims(key)
	c.Name = name
	if expires != 0 {
		c.Expires = time.Now().Add(expires).Unix()
	}
	if token, err = c.Encode(by); err != nil {
		t.Fatal(err)
	}
	return key, token
}

// TestCheckPreload: tokens under wrong keys, of strangers and out of date are told
// before a start, and keep a server from starting if the system account is concerned.
func TestCheckPreload(t *testing.T) {
	var keys [2]nkeys.KeyPair
	var public [2]string
	for i := range keys {
		var err error
		if keys[i], err = nkeys.CreateOperator(nkeys.AlgEd25519); err != nil {
			t.Fatal(err)
		}
		if public[i], err = keys[i].PublicKey(); err != nil {
			t.Fatal(err)
		}
	}
	sys, sysToken := signedAccount(t, keys[0], "SYS", 0)
	app, appToken := signedAccount(t, keys[0], "APP", 0)
	late, lateToken := signedAccount(t, keys[0], "LATE", -time.Hour)
	odd, oddToken := signedAccount(t, keys[1], "ODD", 0)

	check := func(preload map[string]string, warnings, refusal string) {
		t.Helper()
		d, err := account.NewDirectory(account.Contents{System: sys, AuthorizationGiven: true,
			Accounts: []*account.Definition{account.NewDefinition(sys)}})
		if err != nil {
			t.Fatal(err)
		}
		o := DefaultOptions()
		o.NewEngine = gnet.New
		o.Directory = d
		o.Operator = &OperatorMode{Trust: operator.NewTrust(public[:1], []operator.Operator{{Subject: public[0]}}, 0), Preload: preload}
		if got := strings.Join(o.Warnings(), "\n"); got != warnings {
			t.Errorf("warnings %q, want %q", got, warnings)
		}
		for what, err := range map[string]error{"check": Check(o), "start": newError(o)} {
			if (err == nil) != (refusal == "") || (err != nil && err.Error() != refusal) {
				t.Errorf("%s: %v, want %q", what, err, refusal)
			}
		}
	}
	check(map[string]string{sys: sysToken, app: appToken}, "", "")
	check(map[string]string{app: appToken}, "", "error resolving system account: account missing")
	check(map[string]string{sys: sysToken, late: lateToken}, "Account ["+late+"] has validation issues:\n  - claim is expired", "")
	check(map[string]string{sys: sysToken, odd: oddToken},
		"Account ["+odd+"] has validation issues:\n  - its issuer "+public[1]+" is no trusted operator", "")
	swapped := "\n  - this is the token of account " + app + " (APP)"
	check(map[string]string{sys: appToken}, "Account ["+sys+"] has validation issues:"+swapped,
		"error resolving system account: account validation failed"+swapped)
}

// newError returns why there is no server with o.
func newError(o Options) error {
	_, err := New(o, new(quietLog))
	return err
}
