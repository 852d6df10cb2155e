package cluster

import (
	"fmt"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// house has an operator with accounts.
type house struct {
	t        *testing.T
	key      nkeys.KeyPair
	operator string // token
	system   string // name of the system account
	sys      nats.Option
	sysToken string
}

func newHouse(t *testing.T) *house {
	h := &house{t: t, key: harness.Value(nkeys.CreateOperator(nkeys.AlgEd25519))}
	c := jwt.NewOperatorClaims(harness.Value(h.key.PublicKey()))
	h.system, h.sysToken, h.sys = h.account("SYS")
	c.SystemAccount = h.system
	h.operator = harness.Value(c.Encode(h.key))
	return h
}

// account returns the name and the token of a new account, and the login of a user in it.
func (h *house) account(name string) (public, token string, login nats.Option) {
	h.t.Helper()
	account := harness.Value(nkeys.CreateAccount(nkeys.AlgEd25519))
	user := harness.Value(nkeys.CreateUser(nkeys.AlgEd25519))
	public = harness.Value(account.PublicKey())
	c := jwt.NewAccountClaims(public)
	c.Name = name
	token = harness.Value(c.Encode(h.key))
	u := harness.Value(jwt.NewUserClaims(harness.Value(user.PublicKey())).Encode(account))
	return public, token, nats.UserJWT(func() (string, error) { return u, nil }, user.Sign)
}

// Servers tell each other the tokens of accounts. One that has never heard of an account knows the interest of the others
// when its first client comes.
func TestOperators(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	top := fmt.Sprintf(
		"operator: %s\nsystem_account: %s\nresolver { type: full, dir: \"STORE\", interval: \"1s\" }\nresolver_preload { %[2]s: %s }\n",
		h.operator, h.system, h.sysToken)
	compare(t, settings{top: top}, func(t *testing.T, a, b *node) string {
		name, token, login := h.account("late")
		sys := connect(t, a, h.sys)
		harness.Heard(t, sys, connect(t, b, h.sys))
		if _, err := sys.Request("$SYS.REQ.CLAIMS.UPDATE", []byte(token), harness.Patience); err != nil {
			t.Fatal(err)
		}
		sub := harness.Subscribe(t, connect(t, a, login), "news", "")
		harness.Flush(t, sys)
		nc := connect(t, b, login) // the other server asks for the token
		harness.Poll(t, "a message comes", func() bool {
			if err := nc.Publish("news", nil); err != nil {
				t.Fatal(err)
			}
			_, err := sub.NextMsg(harness.Quiet)
			return err == nil
		})
		// A token that changes on one server changes on the other.
		c := harness.Value(jwt.DecodeAccountClaims(token))
		c.Name = "renamed"
		renewed := harness.Value(c.Encode(h.key))
		if _, err := connect(t, b, h.sys).Request("$SYS.REQ.CLAIMS.UPDATE", []byte(renewed), harness.Patience); err != nil {
			t.Fatal(err)
		}
		harness.Poll(t, "the first server has the new token", func() bool {
			m, err := sys.Request("$SYS.REQ.ACCOUNT."+name+".CLAIMS.LOOKUP", nil, harness.Patience)
			return err == nil && string(m.Data) == renewed
		})
		return "done"
	})
}
