package leafnodes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/stall"
)

// keyHolder is an operator, account, signing key or user.
type keyHolder struct {
	t    *testing.T
	pair nkeys.KeyPair
	name string
}

func newKeyHolder(t *testing.T, kind nkeys.PrefixByte) keyHolder {
	pair, err := nkeys.CreatePair(kind, nkeys.AlgEd25519)
	if err != nil {
		t.Fatal(err)
	}
	name, _ := pair.PublicKey()
	return keyHolder{t, pair, name}
}

func (k keyHolder) sign(c jwt.Claims) string {
	token, err := c.Encode(k.pair)
	if err != nil {
		k.t.Fatal(err)
	}
	return token
}

// credentials returns the file of a new user of an account, and the user's key. k signs the token.
func (k keyHolder) credentials(account string, expires int64) (file, name string) {
	user := newKeyHolder(k.t, nkeys.PrefixByteUser)
	c := jwt.NewUserClaims(user.name)
	c.Expires = expires
	if account != k.name {
		c.IssuerAccount = account
	}
	seed, _ := user.pair.Seed()
	text, err := jwt.FormatUserConfig(k.sign(c), seed)
	file = filepath.Join(k.t.TempDir(), "user.creds")
	if err == nil {
		err = os.WriteFile(file, text, 0o600)
	}
	if err != nil {
		k.t.Fatal(err)
	}
	return file, user.name
}

// A hub closes the link of a leaf node whose login has ended. The link of another user stays, unless
// the whole account has ended.
func TestLoginsOfLeafNodesEnd(t *testing.T) {
	t.Parallel()
	// life is the time in seconds that a leaf node has to connect before a token expires.
	const life = 5
	for name, c := range map[string]struct {
		userExpires  bool
		change       func(a *jwt.AccountClaims, user string)
		reason, text string
		wholeAccount bool
	}{
		"revoked": {
			change: func(a *jwt.AccountClaims, user string) { a.Revoke(user) },
			reason: "Credentials Revoked", text: "User Authentication Revoked",
		},
		"signing key removed": {
			change: func(a *jwt.AccountClaims, _ string) { a.SigningKeys = nil },
			reason: "Authentication Failure",
		},
		"account expired": {
			change: func(a *jwt.AccountClaims, _ string) { a.Expires = time.Now().Unix() + life },
			reason: "Authentication Expired", text: "Account Authentication Expired", wholeAccount: true,
		},
		"user expired": {userExpires: true, reason: "Authentication Expired", text: "User Authentication Expired"},
	} {
		for _, of := range seats[:2] {
			t.Run(name+"/"+of[0].String(), func(t *testing.T) {
				t.Parallel()
				operator, system := newKeyHolder(t, nkeys.PrefixByteOperator), newKeyHolder(t, nkeys.PrefixByteAccount)
				account, signing := newKeyHolder(t, nkeys.PrefixByteAccount), newKeyHolder(t, nkeys.PrefixByteAccount)
				claims := jwt.NewAccountClaims(account.name)
				claims.SigningKeys.Add(signing.name)
				hub, port := startHub(t, of[0],
					settings{hub: fmt.Sprintf("operator: %s\nsystem_account: %s\nresolver: MEMORY\nresolver_preload { %[2]s: %[3]s, %s: %s }\n",
						operator.sign(jwt.NewOperatorClaims(operator.name)), system.name, operator.sign(jwt.NewAccountClaims(system.name)), account.name,
						operator.sign(claims))})
				leafNodes := func(n float64) func() bool {
					return func() bool { return harness.Page(t, hub, "/varz")["leafnodes"] == n }
				}
				other, _ := account.credentials(account.name, 0)
				startLeaf(t, of[1], "other", settings{remote: fmt.Sprintf("credentials: %q", other)}, port)
				harness.Poll(t, "the other leaf node is there", leafNodes(1))

				var leaf *harness.Server
				var user string
				err := stall.Retry(t, time.Second, func(attempt int) error { // the token may expire before the login
					expires := int64(0)
					if c.userExpires {
						expires = time.Now().Unix() + int64(life)<<attempt
					}
					var file string
					file, user = signing.credentials(account.name, expires)
					leaf = startLeaf(t, of[1], "leaf", settings{remote: fmt.Sprintf("credentials: %q", file)}, port)
					leaf.Await(`JetStream using domains|Authorization Violation`)
					if leaf.Log.Count(`JetStream using domains`) == 0 && c.userExpires {
						leaf.Stop()
						return errors.New("the hub refuses a token that has not expired")
					}
					return nil
				})
				if err != nil {
					t.Fatal(err)
				}
				if c.change != nil {
					harness.Poll(t, "both leaf nodes are there", leafNodes(2))
					admin, _ := system.credentials(system.name, 0)
					nc := harness.Connect(t, hub, nats.UserCredentials(admin))
					c.change(claims, user)
					subject := "$SYS.REQ.ACCOUNT." + account.name + ".CLAIMS.UPDATE"
					if _, err := nc.Request(subject, []byte(operator.sign(claims)), harness.Patience); err != nil {
						t.Fatal(err)
					}
				}
				hub.Await(`Leafnode connection closed: ` + c.reason + `.* Remote: leaf`)
				if c.text != "" {
					leaf.Await(`Leafnode Error '?` + c.text)
				}
				if c.wholeAccount {
					return // the next login fetches the preloaded token, which is valid
				}
				leaf.Await(`Authorization Violation`) // at the next attempt
				harness.Poll(t, "the hub has only leaf nodes with a login", leafNodes(1))
				if n := hub.Log.Count(`Leafnode connection closed: .* Remote: other`); n > 0 {
					t.Error("the link of another user was closed")
				}
			})
		}
	}
}
