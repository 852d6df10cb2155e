package httpauth

import (
	"crypto/rand"
	"crypto/rsa"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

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
	return jose.JSONWebKey{Key: harness.Value(rsa.GenerateKey(rand.Reader, 2048)), KeyID: id}
}

// start runs the provider. The first key signs.
func (p *provider) start(keys ...jose.JSONWebKey) {
	p.process = harness.Run(p.t, harness.Peregrine, "node", p.script, p.address, string(harness.Value(json.Marshal(keys))))
	p.process.Await("listening")
}

func (p *provider) token(client, audience string, scopes ...string) login {
	p.t.Helper()
	response, err := http.PostForm("http://"+client+":secret@"+p.address+"/token",
		url.Values{"grant_type": {"client_credentials"}, "resource": {"urn:" + audience}, "scope": {strings.Join(scopes, " ")}})
	harness.Must(p.t, err)
	defer response.Body.Close()
	var v map[string]any
	harness.Must(p.t, json.NewDecoder(response.Body).Decode(&v))
	token, ok := v["access_token"].(string)
	if !ok {
		p.t.Fatal(v)
	}
	return login{token: token}
}

func TestProviderRotatesItsKeysAndStops(t *testing.T) {
	t.Parallel()
	p, one, two := newProvider(t), newRSA("one"), newRSA("two")
	config := otherListeners + example(t, "provider.conf", "https://login.example.com", "http://"+p.address,
		"OPS {}", "OPS { jetstream: true, users: [ { user: o, password: p } ] }", "SHOP {}",
		"SHOP { jetstream: true, users: [ { user: s, password: p } ] }")
	p.start(one)
	s := start(t, config)
	alice, bob, stranger := p.token("alice", "nats"), p.token("bob", "nats"), p.token("alice", "other")
	ops, shop := subscribe(t, s.connect(nats.UserInfo("o", "p")), "orders.>"), subscribe(t, s.connect(nats.UserInfo("s", "p")), "orders.>")
	s.eachProtocol(func(s *site, d protocol) {
		harness.Must(s.t, d.publish(s, alice, "orders.bob.1", "from alice"))
		same(s.t, "in OPS", string(next(s.t, ops).Data), "from alice")
		harness.Must(s.t, d.publish(s, bob, "orders.alice.1", "denied"))
		harness.Must(s.t, d.publish(s, login{user: "any", password: bob.token}, "orders.bob.1", "from bob"))
		same(s.t, "in SHOP", string(next(s.t, shop).Data), "from bob")
		same(s.t, "another audience", d.publish(s, stranger, "orders.bob.1", ""), errLogin)
	})
	s.Await(`OIDC token refused: its audience is "other" instead of "nats"`)
	same(t, "refused tokens", s.metric("peregrine_oidc_refused_tokens_total"), 4)

	logIn := func(s *site, l login) error { return protocols["NATS"].publish(s, l, "a", "") }
	p.process.Kill()
	same(t, "a known key while the provider is down", logIn(s, alice), nil)
	late := start(t, config)
	late.Await("Cannot get the keys of OIDC issuer")
	ofIssuer := fmt.Sprintf(`{issuer="http://%s"}`, p.address)
	same(t, "keys", [2]float64{s.metric("peregrine_oidc_keys" + ofIssuer), late.metric("peregrine_oidc_keys" + ofIssuer)}, [2]float64{1, 0})
	late.want(503, "PUT "+subjects+"a", "", alice.header())
	events := harness.Value(http.NewRequest(http.MethodGet, late.url+subjects+"a", nil))
	events.Header.Set("Authorization", "Bearer "+alice.token)
	if response, err := late.client.Do(events); err == nil {
		t.Errorf("events get status %d, after which a browser gives up", response.StatusCode)
		response.Body.Close()
	}
	mqtt := harness.Dial(t, late.Await(`Listening for MQTT clients on mqtt://(\S+)`)[1])
	connect := fmt.Sprintf("\x00\x04MQTT\x04\xc2\x00\x00\x00\x01c\x00\x01u%s%s", []byte{byte(len(alice.token) >> 8), byte(len(alice.token))},
		alice.token)
	mqtt.Send("\x10%s%s", binary.AppendUvarint(nil, uint64(len(connect))), connect)
	same(t, "CONNACK", string(harness.Value(io.ReadAll(mqtt.In))), "\x20\x02\x00\x03") // server unavailable
	patient := harness.Value(nats.Connect(late.Addr, nats.Token(alice.token), nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1),
		nats.ReconnectWait(20*time.Millisecond), nats.ReconnectJitter(0, 0), nats.Timeout(harness.Patience)))
	defer patient.Close()
	harness.Poll(t, "several attempts", func() bool { return harness.Page(t, late.Server, "/varz")["total_connections"].(float64) > 8 })
	same(t, "the client has given up", patient.IsClosed(), false)
	same(t, "refused tokens without keys", late.metric("peregrine_oidc_refused_tokens_total"), 0)
	p.start(one)
	harness.Poll(t, "the client that has come before the provider", patient.IsConnected)

	p.process.Kill()
	p.start(two)
	rotated := p.token("alice", "nats")
	same(t, "the first token with the new key", logIn(s, rotated), nil)
	same(t, "the withdrawn key", logIn(s, alice), errLogin)
}

func TestScopesOfAProviderAtAnInnerAddress(t *testing.T) {
	t.Parallel()
	p := newProvider(t)
	p.start(newRSA("one"))
	s := start(t, example(t, "services.conf", "https://login.example.com", "http://"+p.address,
		"https://login.auth.svc/keys", "http://"+p.address+"/jwks", "billing-", "al"))
	for _, c := range []struct {
		token login
		want  error
	}{
		{p.token("alice", "nats", "orders:read", "orders:write"), nil},
		{p.token("alice", "nats", "orders:write"), errLogin},
		{p.token("bob", "nats", "orders:read", "orders:write"), errLogin},
	} {
		same(t, "login", protocols["NATS"].publish(s, c.token, "a", ""), c.want)
	}
}
