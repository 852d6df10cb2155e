package clients

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

func startWithStreams(t *testing.T, seat harness.Seat) (*harness.Server, *nats.Conn) {
	t.Helper()
	s := harness.Start(t, seat, "-c",
		harness.File(t, "server", fmt.Sprintf("jetstream { store_dir: %q }\nfeature_flags { js_ack_fc_v2: false }", t.TempDir())))
	return s, connect(t, s)
}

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
		request [2]string
		want    string
	}{
		{[2]string{"STREAM.CREATE.Q", `{"name":"Q","subjects":["q.*"],"retention":"workqueue"}`}, created},
		{consumer("Q", "A", explicit+`,"filter_subject":"q.a"`), created},
		{consumer("Q", "A", explicit), created}, // the only consumer may drop its filter
		{consumer("Q", "A", explicit+`,"filter_subject":"q.a"`), created},
		{consumer("Q", "B", explicit+`,"filter_subjects":["q.b","q.c"]`), created},
		{consumer("Q", "B", explicit), "10099"},

		{[2]string{"STREAM.CREATE.S", `{"name":"S"}`}, created},
		{consumer("S", "A", flow+"5000000000"), `"idle_heartbeat":5000000000`},
		{consumer("S", "B", flow+"60000000001"), outside},
		{consumer("S", "C", flow+"999999999"), outside},
		{pedantic, `"idle_heartbeat":2000000000`},

		{[2]string{"STREAM.UPDATE.S", `{"name":"S","sources":[{"name":"O","filter_subject":"o..x"}]}`}, "10145"},
	}
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		_, nc := startWithStreams(t, seat)
		for _, step := range steps {
			expectAnswer(t, nc, "$JS.API."+step.request[0], step.request[1], step.want)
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

func TestMalformedSigningKeysAreRefused(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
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
	old, strict := r.tenant(nil), r.tenant(nil)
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
	s = r.start(t, harness.Peregrine, config+"allowed_algorithms: ed25519-nkey")
	expectAdmitted(t, s, old.user(nil), false)
	expectAdmitted(t, s, disguised.user(nil), false)
}

func TestHealthOfOperators(t *testing.T) {
	t.Parallel()
	for _, expires := range []int64{0, soon(1000)} {
		r := newRealm(t)
		o := jwt.NewOperatorClaims(r.opKey())
		o.Expires = expires
		r.opToken = encode(t, o, r.op)
		s := r.memory(t, harness.Peregrine, `http: "127.0.0.1:-1"`)
		if page := harness.Page(t, s, "/healthz?operators-valid=true"); page["status"] != "ok" {
			t.Errorf("expiry %d: %v", expires, page)
		}
	}
}
