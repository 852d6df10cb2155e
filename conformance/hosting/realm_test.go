package hosting

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// Keys come from names, so that both seats have the same.

func keyOf(p *player, kind nkeys.PrefixByte, name string) (kp nkeys.KeyPair, public string) {
	p.t.Helper()
	seed := sha256.Sum256([]byte(name))
	kp, err := nkeys.FromRawSeed(kind, nkeys.AlgEd25519, seed[:])
	if err == nil {
		public, err = kp.PublicKey()
	}
	if err != nil {
		p.t.Fatal(err)
	}
	return kp, public
}

func (p *player) signed(c jwt.Claims, kind nkeys.PrefixByte, by string) string {
	p.t.Helper()
	kp, _ := keyOf(p, kind, by)
	token, err := c.Encode(kp)
	if err != nil {
		p.t.Fatal(err)
	}
	return token
}

// id is the key of an account.
func (p *player) id(account string) string {
	_, id := keyOf(p, nkeys.PrefixByteAccount, account)
	return id
}

// token is the JWT of an account, with what change makes of it.
func (p *player) token(account string, change ...func(*jwt.AccountClaims)) string {
	c := jwt.NewAccountClaims(p.id(account))
	c.Name = account
	for _, f := range change {
		f(c)
	}
	return p.signed(c, nkeys.PrefixByteOperator, "O")
}

// storage gives an account limits of JetStream.
func storage(memory, disk int64) func(*jwt.AccountClaims) {
	return func(c *jwt.AccountClaims) {
		c.Limits.JetStreamLimits = jwt.JetStreamLimits{MemoryStorage: memory, DiskStorage: disk, Streams: -1, Consumer: -1}
	}
}

// realm is a configuration with an operator, its system account SYS and a folder of tokens.
// Users of the system account and of accounts A and B log in as sys, a and b.
func (p *player) realm(jetstream string) string {
	p.t.Helper()
	for user, account := range map[string]string{"sys": "SYS", "a": "A", "b": "B"} {
		kp, public := keyOf(p, nkeys.PrefixByteUser, user)
		u := jwt.NewUserClaims(public)
		u.Name = user
		token := p.signed(u, nkeys.PrefixByteAccount, account)
		p.logins[user] = nats.UserJWT(func() (string, error) { return token, nil }, kp.Sign)
	}
	_, operator := keyOf(p, nkeys.PrefixByteOperator, "O")
	o := jwt.NewOperatorClaims(operator)
	o.Name, o.SystemAccount = "O", p.id("SYS")
	return fmt.Sprintf(`
operator: %q
system_account: %s
resolver { type: full, dir: "$DIR/jwt", allow_delete: true, interval: "1h", timeout: "60s" }
resolver_preload { %s: %q }
authorization { timeout: 60 }
jetstream { %s }
`, p.signed(o, nkeys.PrefixByteOperator, "O"), p.id("SYS"), p.id("SYS"), p.token("SYS"), jetstream)
}

// push gives the server the token of an account.
func (p *player) push(account string, change ...func(*jwt.AccountClaims)) {
	p.t.Helper()
	m := p.request("sys", "$SYS.REQ.CLAIMS.UPDATE", p.token(account, change...))
	if m == nil || !strings.Contains(string(m.Data), `"code":200`) {
		p.t.Fatalf("token of %s: %+v", account, m)
	}
}

// drop deletes an account.
func (p *player) drop(account string) {
	p.t.Helper()
	_, operator := keyOf(p, nkeys.PrefixByteOperator, "O")
	g := jwt.NewGenericClaims(operator)
	g.Data["accounts"] = []string{p.id(account)}
	if m := p.request("sys", "$SYS.REQ.CLAIMS.DELETE", p.signed(g, nkeys.PrefixByteOperator, "O")); !strings.Contains(string(m.Data),
		`"code":200`) {
		p.t.Fatalf("deletion of %s: %s", account, m.Data)
	}
	harness.Poll(p.t, "a new token is newer than the deletion", func() bool { return time.Now().Unix() > g.IssuedAt })
}

// eventually repeats a request until its answer has a text, and notes the answer. From then on, the counts of requests are left out.
func (p *player) eventually(user, endpoint, body, text string) {
	p.t.Helper()
	p.uncounted = true
	var last string
	harness.Poll(p.t, endpoint+" answers "+text, func() bool {
		m := p.request(user, "$JS.API."+endpoint, body)
		last = p.shown(m)
		return strings.Contains(last, text)
	})
	p.note("%s %s\n%s", endpoint, body, last)
}
