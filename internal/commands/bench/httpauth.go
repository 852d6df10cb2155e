package bench

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"golang.org/x/crypto/bcrypt"
)

// The scenarios of this group measure what nats-server lacks. So each run has its own comparison, and only Peregrine runs them.
const groupHTTPAuth = "HTTP, tokens and rate limits"

var httpAuthScenarios = []*Scenario{
	{Name: "http-bearer", Title: "HTTP publishes with an OIDC token, 128 B", Main: "of_bare", Group: groupHTTPAuth,
		Doc: "64 kept connections with one request under way each, against a bare handler of net/http that answers 204.",
		run: httpPublishers{conns: 64, payload: 128, token: true}.run},
	{Name: "http-bcrypt", Title: "HTTP publishes with a bcrypt password, 128 B", Main: "of_bare", Group: groupHTTPAuth,
		Doc: "The same with a password that the configuration has as a hash.",
		run: httpPublishers{conns: 64, payload: 128}.run},
	{Name: "http-idle5k", Title: "5,000 idle subscribers of events", Main: "own_kib_per_conn", Group: groupHTTPAuth,
		Doc: "Server-sent events without traffic, each on a connection of its own: what one costs in memory.",
		run: idleEvents{5000}.run},
	{Name: "oidc-storm", Title: "requests beside 50,000 logins with tokens", Main: "beside_p99_factor", Group: groupHTTPAuth,
		Doc: "Ten waves of 5,000 clients connect as fast as they can, each with a token of its own (ES256), beside quiet pairs.",
		run: tokenStorm{clients: 5000, waves: 10}.run},
	{Name: "rate-flood", Title: "requests beside a flood that is held at 10,000 msg/s", Main: "rate_error_pct", Group: groupHTTPAuth,
		AtLeast: 2 * time.Second,
		Doc:     "A publisher writes 128 B as fast as it is read, beside quiet pairs: its rate against its limit, and their latency.",
		run:     heldFlood},
}

const (
	tokenIssuer  = "https://issuer.invalid"
	authPassword = "bench"
	floodRate    = 10_000
	floodBurst   = 100 * time.Millisecond
)

// httpAuth has what the clients of this group need to reach a server and to authenticate.
type httpAuth struct {
	http   string // host:port
	signer jose.Signer
	bare   Command // serves the bare handler
}

// token returns a token for the user with a number.
func (d *httpAuth) token(user int) (string, error) {
	return jwt.Signed(d.signer).Claims(jwt.Claims{
		Issuer: tokenIssuer, Subject: "user-" + strconv.Itoa(user), Audience: jwt.Audience{"nats"},
		Expiry: jwt.NewNumericDate(time.Now().Add(time.Hour)),
	}).Serialize()
}

// newIssuer returns a signer of tokens, and the path of a file with its public key.
func newIssuer() (jose.Signer, string, error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, "", err
	}
	key := jose.JSONWebKey{Key: private, KeyID: "bench"}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, nil)
	if err != nil {
		return nil, "", err
	}
	set, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key.Public()}})
	if err != nil {
		return nil, "", err
	}
	path, err := writeConfig(string(set))
	return signer, path, err
}

const httpAuthConfig = `authorization { timeout: 50, users: [ { user: quiet, password: %[1]s }, { user: flood, password: %[1]s }, { user: hashed, password: %[2]q } ] }
peregrine {
  http_api { listen: %[3]q, no_tls: true }
  oidc { issuer: %[4]q, audience: nats, jwks_file: %[5]q, rules: [ { permissions: { publish: "users.{{sub}}" } } ] }
  rate_limits: [ { user: flood, msgs: %[6]d, burst: %[7]q } ]
}
`

// onceHTTPAuth is once for this group.
func onceHTTPAuth(ctx context.Context, s *Scenario, c Command, o Options) (Result, error) {
	self, err := os.Executable()
	if err != nil {
		return Result{}, err
	}
	hash, err := bcrypt.GenerateFromPassword([]byte(authPassword), bcrypt.DefaultCost)
	if err != nil {
		return Result{}, err
	}
	port, err := freePort()
	if err != nil {
		return Result{}, err
	}
	signer, keys, err := newIssuer()
	if err != nil {
		return Result{}, err
	}
	defer os.Remove(keys)
	config, err := writeConfig(fmt.Sprintf(httpAuthConfig, authPassword, hash, webAddress(port), tokenIssuer, keys, floodRate, floodBurst))
	if err != nil {
		return Result{}, err
	}
	defer os.Remove(config)
	p, err := c.start(ctx, "-c", config)
	if err != nil {
		return Result{}, err
	}
	defer p.stop()
	p.login = login{user: "quiet", pass: authPassword}
	p.httpAuth = &httpAuth{webAddress(port), signer,
		Command{Name: "bare handler", Path: self, Lead: []string{"bench", bareVerb}, CPUs: c.CPUs}}
	if err := p.awaitReady(ctx, p.httpAuth.http); err != nil {
		return Result{}, err
	}
	return runScenario(ctx, s, &p.Target, o)
}
