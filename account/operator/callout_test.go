package operator

import (
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/account"
)

// A question with headers is encoded without the library's rules for post-quantum servers.
func TestPostQuantumQuestionWithHeaders(t *testing.T) {
	w := newWorld(t)
	pair, public := newPair(t, func(nkeys.Alg) (nkeys.KeyPair, error) { return nkeys.CreateServer(nkeys.AlgMLDSA44) })
	s := &Callout{Issuer: w.accKey, ServerKey: pair, Server: jwt.ServerID{ID: account.KeyID(public), PublicKey: public}}
	w.client.Headers = map[string][]string{"Cookie": {"a=b"}}
	body, _, err := s.Ask(&Question{Client: &w.client, UserKey: w.userKey}, w.now, time.Minute)
	if err == nil {
		_, err = jwt.DecodeAuthorizationRequestClaims(string(body))
	}
	if err != nil {
		t.Error(err)
	}
}
