package harness

import (
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
)

// A Key is the key of an operator, an account or a user.
type Key struct {
	nkeys.KeyPair
	ID string // the public key

	t *testing.T
}

// NewKey returns a new key of a kind.
func NewKey(t *testing.T, kind nkeys.PrefixByte) Key {
	t.Helper()
	pair, err := nkeys.CreatePair(kind, nkeys.AlgEd25519)
	key := Key{KeyPair: pair, t: t}
	if err == nil {
		key.ID, err = pair.PublicKey()
	}
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// Issue returns a token with the claims, signed by the key.
func (k Key) Issue(claims jwt.Claims) string {
	k.t.Helper()
	token, err := claims.Encode(k.KeyPair)
	if err != nil {
		k.t.Fatal(err)
	}
	return token
}

// NewUser returns the login of a new user of the key's account.
func (k Key) NewUser() nats.Option {
	k.t.Helper()
	user := NewKey(k.t, nkeys.PrefixByteUser)
	token := k.Issue(jwt.NewUserClaims(user.ID))
	return nats.UserJWT(func() (string, error) { return token, nil }, user.Sign)
}
