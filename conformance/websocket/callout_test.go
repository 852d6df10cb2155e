package websocket

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// asked starts an auth callout service that lets everybody in, and returns its requests.
func (s *seat) asked(issuer nkeys.KeyPair) <-chan string {
	s.t.Helper()
	service, err := nats.Connect(s.URL(), nats.UserInfo("auth", "pw"), nats.Timeout(harness.Patience))
	harness.Must(s.t, err)
	s.t.Cleanup(service.Close)
	requests := make(chan string, 1)
	_, err = service.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
		q, err := jwt.DecodeAuthorizationRequestClaims(string(m.Data))
		if err != nil {
			s.t.Error(err)
			return
		}
		u, r := jwt.NewUserClaims(q.UserNkey), jwt.NewAuthorizationResponseClaims(q.UserNkey)
		u.Audience, r.Audience = "$G", q.Server.ID
		if r.Jwt, err = u.Encode(issuer); err != nil {
			s.t.Error(err)
		}
		answer, err := r.Encode(issuer)
		if err != nil {
			s.t.Error(err)
		}
		_ = m.Respond([]byte(answer))
		requests <- string(m.Data)
	})
	harness.Must(s.t, err)
	harness.Must(s.t, service.Flush())
	return requests
}

const calloutConfig = `accounts { AUTH { users: [ {user: auth, password: pw} ] } }
authorization { timeout: 60, auth_callout { issuer: %s, account: AUTH, auth_users: [ auth ] } }
`

// TestCallout: what an auth callout service is told of a browser. On request, Peregrine adds
// headers.
func TestCallout(t *testing.T) {
	issuer, err := nkeys.CreateAccount(nkeys.AlgEd25519)
	harness.Must(t, err)
	key, err := issuer.PublicKey()
	harness.Must(t, err)
	lines := []string{"Cookie: u=bob; session=1", "Cookie: t=token", "Authorization: Bearer x", "X-Forwarded-For: 1.2.3.4"}
	compare(t, "user_cookie: u, pass_cookie: p, token_cookie: t", fmt.Sprintf(calloutConfig, key), func(s *seat) {
		requests := s.asked(issuer)
		s.enter("browser", "", lines...)
		c, err := jwt.DecodeGeneric(<-requests)
		harness.Must(s.t, err)
		delete(c.Data, "server_id")
		delete(c.Data, "user_nkey")
		delete(c.Data["client_info"].(map[string]any), "id")
		text, err := json.Marshal(c.Data)
		harness.Must(s.t, err)
		s.note("%s", text)
	})
	s := start(t, harness.Peregrine, "user_cookie: u",
		fmt.Sprintf(calloutConfig, key)+"peregrine { callout_headers: [cookie, AUTHORIZATION, X-None] }")
	requests := s.asked(issuer)
	s.enter("browser", "", lines...)
	c, err := jwt.DecodeGeneric(<-requests)
	harness.Must(t, err)
	const want = `map[Authorization:[Bearer x] Cookie:[u=bob; session=1 t=token]]`
	if got := fmt.Sprint(c.Data["http_headers"]); got != want || !strings.Contains(s.out.String(), "PONG") {
		t.Errorf("headers %s, want %s; the browser hears %s", got, want, s.out.String())
	}
	s.enter("no headers", "")
	if c, err = jwt.DecodeGeneric(<-requests); err != nil || c.Data["http_headers"] != nil {
		t.Errorf("a request without headers has %v, %v", c, err)
	}
}
