package clients

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// answerCallouts is a service that lets in who has the right password and does
// something wrong for some others.
func answerCallouts(t *testing.T, nc *nats.Conn, issuer nkeys.KeyPair, curve nkeys.KeyPair) {
	t.Helper()
	stranger, _ := key(t, nkeys.CreateAccount)
	_, err := nc.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
		body := m.Data
		xkey := m.Header.Get("Nats-Server-Xkey")
		if curve != nil {
			var err error
			if body, err = curve.Open(body, xkey); err != nil {
				t.Errorf("opening the question: %v", err)
				return
			}
		}
		q, err := jwt.DecodeAuthorizationRequestClaims(string(body))
		if err != nil {
			t.Errorf("question: %v", err)
			return
		}
		o := q.ConnectOptions
		u := jwt.NewUserClaims(q.UserNkey)
		u.Audience, u.Name = "APP", o.Username
		r := jwt.NewAuthorizationResponseClaims(q.UserNkey)
		r.Audience = q.Server.ID
		userSigner, signer := issuer, issuer
		switch o.Username {
		case "denied":
			r.Error = "no"
		case "placed wrong":
			u.Audience = "NOWHERE"
		case "other user":
			_, u.Subject = key(t, nkeys.CreateUser)
		case "other server":
			_, r.Audience = key(t, nkeys.CreateServer)
		case "wrong signer":
			signer = stranger
		case "wrong user signer":
			userSigner = stranger
		case "restricted":
			u.Pub.Deny.Add("x.>")
		case "expired":
			u.Expires = time.Now().Unix() - 10
		case "outside":
			u.AllowedConnectionTypes.Add("MQTT")
		case "limited":
			u.Limits.Payload, u.Limits.Subs, u.Tags = 10, 1, jwt.TagList{"a:1", "b"}
		case "elsewhere":
			u.Src.Add("10.0.0.0/8")
		case "here":
			u.Src.Add("10.0.0.0/8", "127.0.0.0/8")
		case "inside", "inside and restricted":
			u.Audience = "AUTH"
			if o.Username != "inside" {
				u.Sub.Allow.Add("$SYS.>", "_INBOX.>")
				u.Pub.Deny.Add("x")
			}
		case "empty":
			_ = m.Respond(nil)
			return
		case "garbage":
			_ = m.Respond([]byte("eyJ garbage"))
			return
		}
		if r.Error == "" {
			token, err := u.Encode(userSigner)
			if err != nil {
				t.Error(err)
				return
			}
			r.Jwt = token
		}
		respondSigned(t, m, r, signer, curve, xkey)
		if o.Username == "answered twice" {
			respondSigned(t, m, r, signer, curve, xkey)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	flush(t, nc)
}

// respondSigned answers a request of the server, sealed for xkey if there is a curve.
func respondSigned(t *testing.T, m *nats.Msg, r *jwt.AuthorizationResponseClaims, signer, curve nkeys.KeyPair, xkey string) {
	text, err := r.Encode(signer)
	if err != nil {
		t.Error(err)
		return
	}
	out := []byte(text)
	if curve != nil {
		if out, err = curve.Seal(out, xkey); err != nil {
			t.Error(err)
			return
		}
	}
	_ = m.Respond(out)
}

func testCallout(t *testing.T, sealed bool) {
	issuer, issuerKey := key(t, nkeys.CreateAccount)
	var curve nkeys.KeyPair
	xkey := ""
	if sealed {
		var pub string
		curve, pub = curveKey(t, nkeys.AlgX25519)
		xkey = "xkey: " + pub
	}
	config := fmt.Sprintf(`
http: "127.0.0.1:-1"
accounts { AUTH { users: [ {user: auth, password: pw} ] }, APP {} }
authorization { timeout: 5, auth_callout { issuer: %s, account: AUTH, auth_users: [ auth ], %s } }`, issuerKey, xkey)
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		file := filepath.Join(t.TempDir(), "server.conf")
		if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
			t.Fatal(err)
		}
		s := harness.Start(t, seat, "-c", file)
		nc := connect(t, s, nats.UserInfo("auth", "pw"))
		answerCallouts(t, nc, issuer, curve)
		var out strings.Builder
		for _, name := range []string{
			"answered twice", "good", "denied", "placed wrong", "other user", "other server", "wrong signer", "wrong user signer",
			"restricted", "expired", "outside", "elsewhere", "here", "empty", "garbage",
		} {
			fmt.Fprintf(&out, "%s: %s\n", name, outcome(s, nats.UserInfo(name, "x")))
		}
		fmt.Fprintf(&out, "service with a wrong password: %s\n", outcome(s, nats.UserInfo("auth", "no")))
		fmt.Fprintf(&out, "nobody: %s\n", outcome(s))
		s.Await(`Bad src Ip 127\.0\.0\.1$`)
		reasons := closedReasons(t, s)
		fmt.Fprintln(&out, "elsewhere:", reasons["elsewhere"])
		return out.String()
	})
}

// closedReasons returns why connections were closed, by user.
func closedReasons(t *testing.T, s *harness.Server) map[string]string {
	t.Helper()
	resp, err := http.Get("http://" + s.Monitor + "/connz?state=closed&auth=1")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var page struct {
		Connections []struct {
			User   string `json:"authorized_user"`
			Reason string
		}
	}
	if err := json.NewDecoder(resp.Body).Decode(&page); err != nil {
		t.Fatal(err)
	}
	reasons := map[string]string{}
	for _, c := range page.Connections {
		reasons[c.User] = c.Reason
	}
	return reasons
}

func TestCallout(t *testing.T)       { testCallout(t, false) }
func TestCalloutSealed(t *testing.T) { testCallout(t, true) }

// TestCalloutUsers looks at what users may do that a service has let in, above all in
// the account of the service: they must not take part in the log-ins of others.
func TestCalloutUsers(t *testing.T) {
	issuer, issuerKey := key(t, nkeys.CreateAccount)
	config := fmt.Sprintf(`
accounts { AUTH { users: [ {user: auth, password: pw} ] }, APP {} }
authorization { timeout: 5, auth_callout { issuer: %s, account: AUTH, auth_users: [ auth ] } }`, issuerKey)
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		s, _ := configured(t, seat, config)
		service := connect(t, s, nats.UserInfo("auth", "pw"))
		answerCallouts(t, service, issuer, nil)
		var out strings.Builder
		for _, name := range []string{"good", "limited", "inside", "inside and restricted", "auth"} {
			nc := connect(t, s, nats.UserInfo(name, "pw"), nats.MaxReconnects(0))
			info, err := nc.Request("$SYS.REQ.USER.INFO", nil, harness.Patience)
			if err != nil {
				t.Fatal(err)
			}
			type list struct{ Allow, Deny []string }
			var said struct {
				Data struct {
					User, Account string
					Permissions   struct{ Publish, Subscribe list }
				}
			}
			if err := json.Unmarshal(info.Data, &said); err != nil {
				t.Fatal(err)
			}
			slices.Sort(said.Data.Permissions.Publish.Deny) // the reference has no order
			slices.Sort(said.Data.Permissions.Subscribe.Allow)
			slices.Sort(said.Data.Permissions.Subscribe.Deny)
			fmt.Fprintf(&out, "%s: payloads up to %d, %+v\n", name, nc.MaxPayload(), said.Data)
			try := func(what string, do func(subject string)) {
				for _, subject := range []string{"$SYS.REQ.USER.AUTH", "$SYS._INBOX.>", "$SYS._INBOX.x.y"} {
					do(subject)
					flush(t, nc)
					fmt.Fprintf(&out, "\t%s %s: %v\n", what, subject, nc.LastError())
				}
			}
			try("publish", func(subject string) { _ = nc.Publish(subject, nil) })
			if name != "limited" {
				try("subscribe", func(subject string) { _, _ = nc.SubscribeSync(subject) })
			}
			nc.Close()
		}
		// A wildcard does not hear the log-ins either.
		curious := connect(t, s, nats.UserInfo("inside", "pw"))
		all := subscribe(t, curious, ">")
		flush(t, curious)
		connect(t, s, nats.UserInfo("good", "secret")).Close()
		flush(t, curious)
		for n, _, _ := all.Pending(); n > 0; n-- {
			m, err := all.NextMsg(harness.Patience)
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(&out, "heard %s\n", m.Subject)
		}
		return out.String()
	})
}

// TestCalloutTags: tags that a service gives a user are shown by monitoring, events and, if
// the import shares who asks, to other accounts.
func TestCalloutTags(t *testing.T) {
	issuer, issuerKey := key(t, nkeys.CreateAccount)
	config := fmt.Sprintf(`
http: "127.0.0.1:-1"
accounts {
  AUTH { users: [ {user: auth, password: pw} ], exports: [ {service: who} ] }
  APP { imports: [ {service: {account: AUTH, subject: who}, share: true} ] }
  SYS { users: [ {user: sys, password: pw} ] }
}
system_account: SYS
authorization { timeout: 5, auth_callout { issuer: %s, account: AUTH, auth_users: [ auth, sys ] } }`, issuerKey)
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		s, _ := configured(t, seat, config)
		service := connect(t, s, nats.UserInfo("auth", "pw"))
		answerCallouts(t, service, issuer, nil)
		asked := subscribe(t, service, "who")
		flush(t, service)
		l := listen(t, connect(t, s, nats.UserInfo("sys", "pw")), connects, disconnects)
		nc := connect(t, s, nats.UserInfo("limited", "x"))
		l.take("connect", connects)
		fmt.Fprintln(&l.out, shownUsers(t, s))
		if err := nc.PublishRequest("who", "answer", nil); err != nil {
			t.Fatal(err)
		}
		m, err := asked.NextMsg(harness.Patience)
		if err != nil {
			t.Fatal(err)
		}
		var told map[string]any
		if err := json.Unmarshal([]byte(m.Header.Get("Nats-Request-Info")), &told); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintln(&l.out, "shared:", told["acc"], told["user"], told["name"], told["tags"])
		nc.Close()
		l.take("disconnect", disconnects)
		return l.out.String()
	})
}

// TestCalloutReload changes the configuration under clients that a service has let in.
func TestCalloutReload(t *testing.T) {
	issuer, issuerKey := key(t, nkeys.CreateAccount)
	config := func(top, users string) string {
		return fmt.Sprintf(`%s
accounts { AUTH { users: [ {user: auth, password: pw} %s ] }, APP {} }
authorization { timeout: 5, auth_callout { issuer: %s, account: AUTH, auth_users: [ auth ] } }`, top, users, issuerKey)
	}
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		s, path := configured(t, seat, config("", ""))
		service := connect(t, s, nats.UserInfo("auth", "pw"))
		answerCallouts(t, service, issuer, nil)
		var out strings.Builder
		for i, c := range []struct{ what, top, users string }{
			{"nothing", "", ""},
			{"max_payload", "max_payload: 100000", ""},
			{"a user more", "", ", {user: more, password: x}"},
			{"its permissions", "", ", {user: more, password: x, permissions: {publish: a}}"},
			{"its password", "", ", {user: more, password: y, permissions: {publish: a}}"},
			{"its connection types", "", ", {user: more, password: y, allowed_connection_types: [MQTT]}"},
			{"server tags", "server_tags: [a]", ", {user: more, password: y, allowed_connection_types: [MQTT]}"},
		} {
			closed := make(chan string, 1)
			nc := connect(t, s, nats.UserInfo("good", "x"), nats.NoReconnect(), nats.ClosedHandler(func(nc *nats.Conn) { closed <- harness.Ending(nc.LastError()) }))
			rewrite(t, path, config(c.top, c.users))
			s.Signal(syscall.SIGHUP)
			s.AwaitCount("Reloaded server configuration", i+1)
			if nc.FlushTimeout(harness.Patience) == nil {
				fmt.Fprintf(&out, "%s: stays\n", c.what)
				nc.Close()
			} else {
				fmt.Fprintf(&out, "%s: closed, %s\n", c.what, <-closed)
			}
		}
		return out.String()
	})
}

// TestOperatorLiveUpdate changes an account under a connected client.
func TestOperatorLiveUpdate(t *testing.T) {
	for name, change := range map[string]func(c *jwt.AccountClaims){
		"revoked":      func(c *jwt.AccountClaims) { c.RevokeAt(jwt.All, time.Now().Add(time.Hour)) },
		"no room":      func(c *jwt.AccountClaims) { c.Limits.Conn = 0 },
		"fewer subs":   func(c *jwt.AccountClaims) { c.Limits.Subs = 1 },
		"no signer":    func(c *jwt.AccountClaims) { c.SigningKeys = jwt.SigningKeys{} },
		"other limits": func(c *jwt.AccountClaims) { c.Limits.Payload = 1000 },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRealm(t)
			sign, signKey := key(t, nkeys.CreateAccount)
			r.account.SigningKeys.Add(signKey)
			user := r.user(sign, func(u *jwt.UserClaims) { u.IssuerAccount = r.accKey })
			sysUser := r.user(r.sys, nil)
			first := r.accountToken()
			change(r.account)
			second := r.accountToken()
			harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
				s := r.start(t, seat, fmt.Sprintf("resolver: MEMORY\nresolver_preload { %s: %q, %s: %q }", r.sysKey, r.sysToken, r.accKey, first))
				ended := make(chan string, 1)
				nc := connect(t, s, user, nats.NoReconnect(), nats.ClosedHandler(func(nc *nats.Conn) {
					ended <- harness.Ending(nc.LastError())
				}))
				subscribe(t, nc, "a")
				flush(t, nc)
				sys := connect(t, s, sysUser)
				m, err := sys.Request("$SYS.REQ.ACCOUNT."+r.accKey+".CLAIMS.UPDATE", []byte(second), harness.Patience)
				out := answerOf(m, err)
				if name == "other limits" {
					return out + fmt.Sprint(nc.FlushTimeout(harness.Patience))
				}
				select {
				case e := <-ended:
					return out + " " + e
				case <-time.After(harness.Patience):
					return out + " still there"
				}
			})
		})
	}
}
