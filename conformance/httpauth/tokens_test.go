package httpauth

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// apiServer serves keys as the API server of Kubernetes does: with a certificate of its own, and only to a service account.
type apiServer struct {
	*httptest.Server
	key     jose.JSONWebKey
	fetches atomic.Int64
	files   string // the folder with its certificate, and with the token of the NATS server
}

func newECDSA(id string) jose.JSONWebKey {
	return jose.JSONWebKey{Key: harness.Value(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), KeyID: id}
}

func newAPIServer(t *testing.T) *apiServer {
	a := &apiServer{key: newECDSA("k"), files: t.TempDir()}
	a.Server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Authorization") != "Bearer own-token":
			w.WriteHeader(http.StatusForbidden)
		case r.URL.Path == "/.well-known/openid-configuration":
			fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":"%[2]s/openid/v1/jwks"}`, a.URL, a.URL)
		case r.URL.Path == "/openid/v1/jwks":
			a.fetches.Add(1)
			_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{a.key.Public()}})
		default:
			t.Errorf("the server asks for %s", r.URL)
		}
	}))
	t.Cleanup(a.Close)
	harness.Must(t, os.WriteFile(filepath.Join(a.files, "ca.crt"),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.Certificate().Raw}), 0o600))
	harness.Must(t, os.WriteFile(filepath.Join(a.files, "token"), []byte("own-token"), 0o600))
	return a
}

// start runs the example of the manual.
func (a *apiServer) start(t *testing.T, replacements ...string) *site {
	return start(t, otherListeners+"debug: true, trace: true\n"+example(t, "kubernetes.conf", append(replacements,
		"https://kubernetes.default.svc.cluster.local", a.URL, "/var/run/secrets/kubernetes.io/serviceaccount", a.files, "pods.", "open.",
		"SHOP {}", "SHOP { jetstream: true, users: [ { user: admin, password: p } ] }")...))
}

type claims = map[string]any

func pod(namespace string, name any) claims {
	return claims{"kubernetes.io": claims{"namespace": namespace, "pod": claims{"name": "web-0", "uid": "1"},
		"serviceaccount": claims{"name": name, "uid": "2"}}}
}

// sign returns a token of the service account "web" in the namespace "shop". Changes replace its claims; nil removes one.
func (a *apiServer) sign(key jose.SigningKey, options *jose.SignerOptions, changes claims) login {
	now := time.Now().Unix()
	all := claims{"iss": a.URL, "aud": []string{"nats"}, "sub": "system:serviceaccount:shop:web", "iat": now, "nbf": now, "exp": now + 3600}
	maps.Copy(all, pod("shop", "web"))
	maps.Copy(all, changes)
	maps.DeleteFunc(all, func(_ string, v any) bool { return v == nil })
	return login{token: harness.Value(jwt.Signed(harness.Value(jose.NewSigner(key, options))).Claims(all).Serialize())}
}

func (a *apiServer) token(changes claims) login {
	return a.sign(jose.SigningKey{Algorithm: jose.ES256, Key: a.key}, nil, changes)
}

func TestRefusedTokensAreLoggedWithTheirReason(t *testing.T) {
	t.Parallel()
	a := newAPIServer(t)
	s := a.start(t)
	now, valid := time.Now().Unix(), a.token(nil)
	parts := strings.Split(valid.token, ".")
	forger := jose.SigningKey{Algorithm: jose.ES256, Key: newECDSA("k")}
	pointing := (&jose.SignerOptions{EmbedJWK: true}).WithHeader("jku", a.URL+"/mine").WithHeader("x5u", a.URL+"/mine")
	cases := []struct {
		token  login
		reason string
	}{
		{a.token(claims{"aud": "other"}), "its audience"},
		{a.token(claims{"aud": nil}), "its audience"},
		{a.token(claims{"iss": a.URL + "/mine"}), "its issuer is not configured"},
		{a.token(claims{"exp": now - 120}), "it expired at"},
		{a.token(claims{"exp": nil}), "it has no claim exp"},
		{a.token(claims{"nbf": now + 1200}), "it is not valid before"},
		{a.token(claims{"sub": nil}), "its claim sub is missing"},
		{a.token(claims{"aud": []string{"other", "nats"}}), "it has the further audience"},
		{a.sign(jose.SigningKey{Algorithm: jose.ES256, Key: a.key}, new(jose.SignerOptions).WithType("logout+jwt"), nil), "its type"},
		{a.token(pod("other", "web")), "no rule matches"},
		{a.token(pod("shop", "a.b")), "which has a dot, a blank or a wildcard"},
		{a.token(pod("shop", "*")), "which has a dot, a blank or a wildcard"},
		{a.token(pod("shop", "a b")), "which has a dot, a blank or a wildcard"},
		{a.token(pod("shop", nil)), "which is missing"},
		{a.sign(forger, nil, nil), "its signature is wrong"},
		{a.sign(forger, pointing, nil), "OIDC token refused"},
		{a.sign(jose.SigningKey{Algorithm: jose.HS256, Key: harness.Value(json.Marshal(a.key.Public()))}, nil, nil),
			`its algorithm "HS256" is not asymmetric`},
		{login{token: base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + parts[1] + "."},
			`its algorithm "none" is not asymmetric`},
		{login{token: parts[0] + ".e30." + parts[2]}, "its issuer is not configured"},
	}
	seen := subscribe(t, s.connect(nats.UserInfo("admin", "p")), "open.*")
	s.eachProtocol(func(s *site, d protocol) {
		for _, c := range cases {
			reason := regexp.QuoteMeta(c.reason)
			before := s.Log.Count(reason)
			same(s.t, c.reason, d.publish(s, c.token, "open.web", "refused"), errLogin)
			s.AwaitCount(reason, before+1)
		}
		harness.Must(s.t, d.publish(s, valid, "open.db", "denied"))
		for _, l := range []login{valid, a.token(claims{"nbf": time.Now().Unix() + 30}), a.token(claims{"exp": time.Now().Unix() - 2})} {
			harness.Must(s.t, d.publish(s, l, "open.web", "admitted"))
			same(s.t, "message", string(next(s.t, seen).Data), "admitted")
		}
	})
	same(t, "log lines with a token", s.Log.Count(`eyJ[\w-]{10}`), 0)
}

func TestUnknownKeysCauseFewFetches(t *testing.T) {
	t.Parallel()
	a := newAPIServer(t)
	s, began := a.start(t), time.Now()
	for i := range 50 {
		s.want(401, "PUT "+subjects+"a", "", a.sign(jose.SigningKey{Algorithm: jose.ES256, Key: newECDSA(fmt.Sprint(i))}, nil, nil).header())
	}
	if got, limit := a.fetches.Load(), 2+int64(time.Since(began)/(10*time.Second)); got > limit {
		t.Errorf("%d fetches, want at most %d", got, limit)
	}
}

func TestConnectionsEndWithTheirToken(t *testing.T) {
	t.Parallel()
	a := newAPIServer(t)
	s := a.start(t)
	for name, got := range s.subscribeAll(a.token(claims{"exp": time.Now().Add(shortLife).Unix()}), "open.*") {
		same(t, name+" gets", until(t, got), "")
	}
}

func TestReloadOfRules(t *testing.T) {
	t.Parallel()
	a := newAPIServer(t)
	s, web := a.start(t), a.token(nil)
	open := s.subscribeAll(web, "open.*")
	harness.Reload(t, s.Server, "debug: true", "debug: false")
	harness.Must(t, protocols["NATS"].publish(s, as("admin"), "open.a", "stays"))
	for name, got := range open {
		same(t, name+" after a reload of something else", <-got, "stays")
	}
	harness.Reload(t, s.Server, `": shop`, `": other`)
	s.awaitEnds(web, open)
}

func TestKeysFromAFile(t *testing.T) {
	t.Parallel()
	a, path := newAPIServer(t), filepath.Join(t.TempDir(), "jwks.json")
	write := func(key jose.JSONWebKey) {
		harness.Must(t, os.WriteFile(path, harness.Value(json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key.Public()}})), 0o600))
	}
	write(a.key)
	s := a.start(t, "ca_file", fmt.Sprintf("jwks_file: %q #", path), "token_file", "#")
	s.want(204, "PUT "+subjects+"open.web", "", a.token(nil).header())
	a.key = newECDSA("next")
	write(a.key)
	s.want(204, "PUT "+subjects+"open.web", "", a.token(nil).header())
	same(t, "fetches", a.fetches.Load(), 0)
}

func TestUsersOfTwoIssuersHaveTheirOwnBudgets(t *testing.T) {
	t.Parallel()
	a, b := newAPIServer(t), newAPIServer(t)
	second := fmt.Sprintf(`rate_limits: [ { account: SHOP, user: "*", %s } ]
		oidc: [ { issuer: %q, audience: nats, ca_file: "%s/ca.crt", token_file: "%[3]s/token", rules: { account: SHOP } }, {`,
		tiny, b.URL, b.files)
	s := a.start(t, "oidc: [ {", second)
	for _, issuer := range []*apiServer{a, b} {
		s.want(204, "PUT "+subjects+"open.web", large, issuer.token(nil).header())
		s.want(429, "PUT "+subjects+"open.web", "", issuer.token(nil).header())
	}
}

func TestKeysFromTheAPIServerOfAManagedCluster(t *testing.T) {
	t.Parallel()
	a := newAPIServer(t)
	const public = "https://issuer.invalid/id/1"
	s := start(t, example(t, "managed.conf", "https://oidc.cloud.example.com/id/1234", public, "https://kubernetes.default.svc", a.URL,
		"/var/run/secrets/kubernetes.io/serviceaccount", a.files))
	s.want(204, "PUT "+subjects+"a", "", a.token(claims{"iss": public}).header())
}
