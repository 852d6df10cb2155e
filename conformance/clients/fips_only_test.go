package clients

import (
	"crypto/sha1"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// The default cipher is not approved, and many issuers publish the SHA-1 thumbprints of their certificates.
func TestJetStreamAndOIDCInFIPSOnlyMode(t *testing.T) {
	t.Parallel()
	leaf := harness.Value(tls.LoadX509KeyPair(harness.Certificate(t))).Leaf
	thumbprint := sha1.Sum(leaf.Raw)
	key := jose.JSONWebKey{Key: leaf.PublicKey, CertificateThumbprintSHA1: thumbprint[:]}
	key.Certificates = append(key.Certificates, leaf)
	keys := harness.File(t, "keys.json", string(harness.Value(json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key}}))))
	s := fips(t, harness.Peregrine, "only", fmt.Sprintf(`jetstream { store_dir: %q }
		authorization { token: secret, timeout: 50 }
		peregrine { oidc: { issuer: i, audience: a, jwks_file: %q, rules: [{}] } }`, t.TempDir(), keys))
	s.Addr = s.Await(`Listening for client connections on (\S+:\d+)$`)[1]
	js := harness.Value(connect(t, s, nats.Token("secret")).JetStream(nats.MaxWait(harness.Patience)))
	harness.Value(js.AddStream(&nats.StreamConfig{Name: "S"}))
	harness.Value(js.Publish("S", []byte("x")))
}
