package doors

import (
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"net/http"
	"net/url"
	"path/filepath"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// provider is oidc-provider. It keeps its address across restarts.
type provider struct {
	t               *testing.T
	address, script string
	process         *harness.Server
}

func newProvider(t *testing.T) *provider {
	return &provider{t: t, address: harness.FreeAddress(t, harness.OwnAddress()), script: filepath.Join(scripts(t), "provider.mjs")}
}

func newRSA(id string) jose.JSONWebKey {
	return jose.JSONWebKey{Key: must(rsa.GenerateKey(rand.Reader, 2048)), KeyID: id}
}

// start runs the provider. The first key signs.
func (p *provider) start(keys ...jose.JSONWebKey) {
	p.process = harness.Run(p.t, harness.Peregrine, "node", p.script, p.address, string(must(json.Marshal(keys))))
	p.process.Await("listening")
}

func (p *provider) token(client, audience string) login {
	p.t.Helper()
	response, err := http.PostForm("http://"+client+":secret@"+p.address+"/token",
		url.Values{"grant_type": {"client_credentials"}, "resource": {"urn:" + audience}})
	check(p.t, err)
	defer response.Body.Close()
	var v map[string]any
	check(p.t, json.NewDecoder(response.Body).Decode(&v))
	token, ok := v["access_token"].(string)
	if !ok {
		p.t.Fatal(v)
	}
	return login{token: token}
}

func TestProviderRotatesItsKeysAndStops(t *testing.T) {
	t.Parallel()
	p, one, two := newProvider(t), newRSA("one"), newRSA("two")
	config := otherDoors + example(t, "provider.conf", "https://login.example.com", "http://"+p.address,
		"OPS {}", "OPS { jetstream: true, users: [ { user: o, password: p } ] }", "SHOP {}",
		"SHOP { jetstream: true, users: [ { user: s, password: p } ] }")
	p.start(one)
	s := start(t, config)
	alice, bob, stranger := p.token("alice", "nats"), p.token("bob", "nats"), p.token("alice", "other")
	ops, shop := subscribe(t, s.connect(nats.UserInfo("o", "p")), "orders.>"), subscribe(t, s.connect(nats.UserInfo("s", "p")), "orders.>")
	s.eachDoor(func(s *site, d door) {
		check(s.t, d.publish(s, alice, "orders.bob.1", "from alice"))
		same(s.t, "in OPS", string(next(s.t, ops).Data), "from alice")
		check(s.t, d.publish(s, bob, "orders.alice.1", "denied"))
		check(s.t, d.publish(s, login{user: "any", password: bob.token}, "orders.bob.1", "from bob"))
		same(s.t, "in SHOP", string(next(s.t, shop).Data), "from bob")
		same(s.t, "another audience", d.publish(s, stranger, "orders.bob.1", ""), errLogin)
	})
	s.Await(`OIDC token refused: its audience is "other" instead of "nats"`)
	same(t, "refused tokens", s.metric("peregrine_oidc_refused_tokens_total"), 4)

	logIn := func(s *site, l login) error { return doors["NATS"].publish(s, l, "a", "") }
	p.process.Kill()
	same(t, "a known key while the provider is down", logIn(s, alice), nil)
	late := start(t, config)
	late.Await("Cannot get the keys of OIDC issuer")

	p.start(two)
	rotated := p.token("alice", "nats")
	same(t, "the first token with the new key", logIn(s, rotated), nil)
	same(t, "the withdrawn key", logIn(s, alice), errLogin)
	harness.Poll(t, "the server that has started before the provider", func() bool { return logIn(late, rotated) == nil })
}
