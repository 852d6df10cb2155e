package clients

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// The tests of this file follow nats-server 2.15.4, which is the reference server of `make next`.

func startWithStreams(t *testing.T, seat harness.Seat) (*harness.Server, *nats.Conn) {
	t.Helper()
	s := harness.Start(t, seat, "-c",
		harness.File(t, "server", fmt.Sprintf("jetstream { store_dir: %q }\nfeature_flags { js_ack_fc_v2: false }", t.TempDir())))
	return s, connect(t, s)
}

// Each request has the answer of 2.15.3 and that of 2.15.4.
func TestRequestsOfLaterRelease(t *testing.T) {
	t.Parallel()
	consumer := func(stream, name, config string) [2]string {
		return [2]string{"CONSUMER.CREATE." + stream + "." + name,
			fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":%q,%s}}`, stream, name, config)}
	}
	const explicit, flow, created = `"ack_policy":"explicit"`,
		`"ack_policy":"flow_control","deliver_subject":"d","idle_heartbeat":`, `"created"`
	const outside = "heartbeat needs to be between 1s and 1m0s"
	pedantic := consumer("S", "P", `"flow_control":true,"max_ack_pending":5,`+flow+"2000000000")
	pedantic[1] = `{"pedantic":true,` + pedantic[1][1:]
	steps := []struct {
		request       [2]string
		before, after string
	}{
		{[2]string{"STREAM.CREATE.Q", `{"name":"Q","subjects":["q.*"],"retention":"workqueue"}`}, created, created},
		{consumer("Q", "A", explicit+`,"filter_subject":"q.a"`), created, created},
		{consumer("Q", "A", explicit), created, created}, // the only consumer may drop its filter
		{consumer("Q", "A", explicit+`,"filter_subject":"q.a"`), created, created},
		{consumer("Q", "B", explicit+`,"filter_subjects":["q.b","q.c"]`), created, created},
		{consumer("Q", "B", explicit), created, "10099"},

		{[2]string{"STREAM.CREATE.S", `{"name":"S"}`}, created, created},
		{consumer("S", "A", flow+"5000000000"), `"idle_heartbeat":1000000000`, `"idle_heartbeat":5000000000`},
		{consumer("S", "B", flow+"60000000001"), created, outside},
		{consumer("S", "C", flow+"999999999"), created, outside},
		{pedantic, "heartbeat needs to be 1s", `"idle_heartbeat":2000000000`},

		{[2]string{"STREAM.UPDATE.S", `{"name":"S","sources":[{"name":"O","filter_subject":"o..x"}]}`}, created, "10145"},
	}
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		_, nc := startWithStreams(t, seat)
		for _, step := range steps {
			want := step.after
			if harness.Before(t, seat, "2.15.4") {
				want = step.before
			}
			expectAnswer(t, nc, "$JS.API."+step.request[0], step.request[1], want)
		}
	})
}

func TestFeatureFlagsFollowReload(t *testing.T) {
	t.Parallel()
	s, nc := startWithStreams(t, harness.Peregrine)
	expectAnswer(t, nc, "$JS.API.STREAM.CREATE.S", `{"name":"S"}`, `"created"`)
	expectAnswer(t, nc, "$JS.API.CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit"}}`,
		`"created"`)
	var acks []string
	fetch := func(tokens int) {
		t.Helper()
		expectAnswer(t, nc, "S", "", `"seq"`)
		m, err := nc.Request("$JS.API.CONSUMER.MSG.NEXT.S.C", nil, harness.Patience)
		if err != nil || strings.Count(m.Reply, ".")+1 != tokens {
			t.Fatalf("%+v, %v; expected is a reply subject with %d tokens", m, err, tokens)
		}
		acks = append(acks, m.Reply)
	}
	fetch(9)
	harness.Reload(t, s, "v2: false", "v2: true")
	s.Await(`Reloaded: feature_flags js_ack_fc_v2 = true`)
	fetch(11)
	harness.Reload(t, s, "v2: true", "v2: false")
	fetch(9)
	for _, ack := range acks {
		expectAnswer(t, nc, ack, "", "")
	}
	expectAnswer(t, nc, "$JS.API.CONSUMER.INFO.S.C", "", `"num_ack_pending":0`)
}

// greet sends a CONNECT with these members, and returns the answer to a PING.
func greet(t *testing.T, s *harness.Server, members string) string {
	t.Helper()
	p := harness.Dial(t, s.Addr)
	p.Next()
	p.Send("CONNECT {\"verbose\":false,%s}\r\nPING\r\n", members)
	return p.Next()
}

func TestConnectLine(t *testing.T) {
	t.Parallel()
	r := newRealm(t)
	tagged := func(n int) nats.Option {
		return r.user(r.acc, func(u *jwt.UserClaims) { u.Name = strings.Repeat("n", n) })
	}
	s := r.memory(t, harness.Peregrine, "# limit")
	expectAdmitted(t, s, tagged(45_000), true)
	expectAdmitted(t, s, tagged(50_000), false)
	harness.Reload(t, s, "# limit", "max_control_line: 4000")
	expectAdmitted(t, s, tagged(4000), false)

	s = harness.Start(t, harness.Peregrine, "-c", harness.File(t, "server", "max_connect_line: 100KB"))
	nc := connect(t, s, nats.Name(strings.Repeat("n", 100_000)), nats.NoReconnect())
	publish(t, nc, strings.Repeat("s", 5000), "")
	s.Await(`maximum control line exceeded`) // other lines keep their limit
}

func TestPostQuantumIsRefused(t *testing.T) {
	t.Parallel()
	const refused = "post-quantum keys (ML-DSA, X-Wing) are not supported"
	part := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	token := part(`{"typ":"JWT","alg":"ML-DSA-87"}`) + "." + part(`{}`) + "." + strings.Repeat("A", 6170)
	r := newRealm(t)
	s := r.start(t, harness.Peregrine, fmt.Sprintf("resolver { type: full, dir: %q }\n%s", t.TempDir(), r.preload(nil)))
	expectAnswer(t, connect(t, s, r.user(r.sys, nil)), updateSubject, token, refused)
	for _, members := range []string{fmt.Sprintf(`"jwt":%q`, token), fmt.Sprintf(`"nkey":"UPQ2%s"`, strings.Repeat("A", 2104))} {
		if got := greet(t, s, members); !strings.HasPrefix(got, "-ERR 'Authorization Violation: "+refused) {
			t.Errorf("%.20s: %s", members, got)
		}
	}
	s.Await(`\[ERR\].*post-quantum keys`)
}

// The library accepts these claims in an account with a classical signature.
func TestPostQuantumCalloutsAndActivationsAreRefused(t *testing.T) {
	t.Parallel()
	r := newRealm(t)
	s := r.start(t, harness.Peregrine, fmt.Sprintf("resolver { type: full, dir: %q }\n%s", t.TempDir(), r.preload(nil)))
	nc := connect(t, s, r.user(r.sys, nil))
	_, user := key(t, nkeys.CreateUser)
	_, authUser := postQuantumKey(t, nkeys.PrefixByteUser, nkeys.AlgMLDSA44)
	exporter, exporterID := postQuantumKey(t, nkeys.PrefixByteAccount, nkeys.AlgMLDSA44)
	_, xkey := curveKey(t, nkeys.AlgXWingMLDSA44)
	for name, change := range map[string]func(c *jwt.AccountClaims){
		"auth user": func(c *jwt.AccountClaims) { c.Authorization.AuthUsers.Add(authUser) },
		"allowed account": func(c *jwt.AccountClaims) {
			c.Authorization.AuthUsers.Add(user)
			c.Authorization.AllowedAccounts.Add(exporterID)
		},
		"xkey": func(c *jwt.AccountClaims) { c.Authorization.XKey = xkey },
		"activation": func(c *jwt.AccountClaims) {
			activation := jwt.NewActivationClaims(c.Subject)
			activation.ImportSubject = "a"
			activation.ImportType = jwt.Stream
			c.Imports.Add(&jwt.Import{Subject: "a", Type: jwt.Stream, Account: exporterID, Token: encode(t, activation, exporter)})
		},
	} {
		account := r.tenant(change)
		token := account.token()
		var results jwt.ValidationResults
		account.claims.Validate(&results)
		if results.IsBlocking(true) {
			t.Errorf("%s: the library rejects the claims: %v", name, results.Errors())
		}
		expectAnswer(t, nc, updateSubject, token, "post-quantum keys")
	}

	// The search for activations must pass over a null import.
	token := resigned(t, r.tenant(nil).token(), r.op, jwt.AlgorithmNkey, `"nats":{`, `"nats":{"imports":[null],`)
	expectAnswer(t, nc, updateSubject, token, "null import is not allowed")
}

// postQuantumKey returns a new key pair and its ID, which JWTs contain in place of the long public key.
func postQuantumKey(t *testing.T, role nkeys.PrefixByte, algorithm nkeys.Alg) (nkeys.KeyPair, string) {
	t.Helper()
	pair, _ := key(t, func(nkeys.Alg) (nkeys.KeyPair, error) { return nkeys.CreatePair(role, algorithm) })
	id, err := pair.ID()
	if err != nil {
		t.Fatal(err)
	}
	return pair, id
}

func TestMalformedSigningKeysAreRefused(t *testing.T) {
	t.Parallel()
	harness.EachFrom(t, "2.15.4", func(t *testing.T, seat harness.Seat) {
		r := newRealm(t)
		s := r.start(t, seat, fmt.Sprintf("resolver { type: full, dir: %q }\n%s", t.TempDir(), r.preload(nil)))
		nc := connect(t, s, r.user(r.sys, nil))
		scope := func(kind string) string { return fmt.Sprintf(`{"kind":%q,"key":%q}`, kind, r.sysKey) }
		for keys, want := range map[string]string{
			"null":     "invalid signing key entry",
			scope("x"): "unknown signing key scope",
			fmt.Sprintf("%s,%q", scope("user_scope"), r.sysKey): "duplicate signing key",
		} {
			token := resigned(t, r.tenant(nil).token(), r.op, jwt.AlgorithmNkey, `"nats":{`, `"nats":{"signing_keys":[`+keys+`],`)
			expectAnswer(t, nc, updateSubject, token, want)
		}
	})
}

// resigned returns a token with another header, whose claims have gone through replace. A token of version 1 signs only its claims.
func resigned(t *testing.T, token string, signer nkeys.KeyPair, algorithm string, replace ...string) string {
	t.Helper()
	claims, err := base64.RawURLEncoding.DecodeString(strings.Split(token, ".")[1])
	if err != nil {
		t.Fatal(err)
	}
	part := base64.RawURLEncoding.EncodeToString
	head, body := part([]byte(`{"typ":"JWT","alg":"`+algorithm+`"}`))+".",
		part([]byte(strings.NewReplacer(replace...).Replace(string(claims))))
	signed := head + body
	if algorithm == jwt.AlgorithmNkeyOld {
		signed = body
	}
	signature, err := signer.Sign([]byte(signed))
	if err != nil {
		t.Fatal(err)
	}
	return head + body + "." + part(signature)
}

func TestAccountClaimsOfLaterRelease(t *testing.T) {
	t.Parallel()
	r := newRealm(t)
	old, strict, moved := r.tenant(nil), r.tenant(nil), r.tenant(nil)
	oldStrict, disguised := r.tenant(nil), r.tenant(nil)
	version1 := func(token, members string) string {
		return resigned(t, token, r.op, jwt.AlgorithmNkeyOld, `"type":"account","version":2`, members, `"nats":`, `"type":"account","nats":`)
	}
	_, unsigned, _ := strings.Cut(version1(disguised.token(), `"exports":[]`), ".") // version 1 does not sign the header
	twoAlgorithms := base64.RawURLEncoding.EncodeToString([]byte(`{"typ":"jwt","alg":"ed25519","ALG":"ed25519-nkey"}`))
	config := "resolver: MEMORY\n" + r.preload(map[string]string{
		old.key:       version1(old.token(), `"exports":[]`),
		oldStrict.key: version1(oldStrict.token(), `"strict_signing_key_usage":true`),
		disguised.key: twoAlgorithms + "." + unsigned,
		strict.key:    resigned(t, strict.token(), r.op, jwt.AlgorithmNkey, `"nats":{`, `"nats":{"strict_signing_key_usage":true,`),
	})
	s := r.start(t, harness.Peregrine, config+"allowed_algorithms: ed25519")
	expectAdmitted(t, s, old.user(nil), true)
	expectAdmitted(t, s, strict.user(nil), false)
	expectAdmitted(t, s, oldStrict.user(nil), false)
	token := resigned(t, moved.token(), r.op, jwt.AlgorithmNkey, `"nats":{`, `"nats":{"public_key":"APQ2`+strings.Repeat("A", 2104)+`",`)
	expectAnswer(t, connect(t, s, r.user(r.sys, nil)), claimsOf(moved.key, "UPDATE"), token, "post-quantum")
	s = r.start(t, harness.Peregrine, config+"allowed_algorithms: ed25519-nkey")
	expectAdmitted(t, s, old.user(nil), false)
	expectAdmitted(t, s, disguised.user(nil), false)
}

func TestHealthOfOperators(t *testing.T) {
	t.Parallel()
	for expires, want := range map[int64]string{0: `"status":"ok"`, soon(1000): `"status":"ok"`, 1e9: "JWT expired at 2001-09-09T01:46:40Z"} {
		r := newRealm(t)
		o := jwt.NewOperatorClaims(r.opKey())
		o.Expires = expires
		r.opToken = encode(t, o, r.op)
		s := r.memory(t, harness.Peregrine, `http: "127.0.0.1:-1"`)
		harness.Page(t, s, "/healthz")
		answer, err := http.Get("http://" + s.Monitor + "/healthz?operators-valid=true")
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(answer.Body)
		answer.Body.Close()
		if !strings.Contains(string(body), want) || (answer.StatusCode == http.StatusServiceUnavailable) != (expires == 1e9) {
			t.Errorf("expiry %d: %s %s", expires, answer.Status, body)
		}
	}
}
