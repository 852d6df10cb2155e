package websocket

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// enter opens a connection with header lines and notes what comes of CONNECT with fields.
func (s *seat) enter(what, fields string, lines ...string) {
	s.t.Helper()
	k, _ := s.open(request("/", lines...))
	_, payload, err := k.read()
	if err != nil {
		s.note("%s: %s", what, ended(err))
		return
	}
	required := strings.Contains(string(payload), `"auth_required":true`)
	if fields != "" {
		fields = "," + fields
	}
	_, err = k.Write(append(frame(0x82, "CONNECT {\"verbose\":false"+fields+"}\r\nPING\r\n"), frame(0x89, "nearly")...))
	harness.Must(s.t, err)
	s.note("%s: required %v, %s", what, required, k.hear())
	_ = k.Close()
}

const (
	bob   = `"user":"bob","pass":"secret"`
	alice = `"user":"alice","pass":"secret"`
	right = `"auth_token":"right"`
	wrong = `"auth_token":"wrong"`
)

// TestSecrets: one name and password, or one token, for all, of the server and of the
// listener.
func TestSecrets(t *testing.T) {
	const (
		serverUser  = "authorization { user: bob, password: secret }"
		serverToken = "authorization { token: right }"
		webUser     = "authorization { user: alice, password: secret }"
		webToken    = "authorization { token: wrong }"
	)
	for _, c := range [][2]string{{"", serverUser}, {webUser, ""}, {webUser, serverUser}, {"", serverToken}, {webToken, ""},
		{webToken, serverToken}, {webToken, serverUser}} {
		compare(t, c[0], c[1], func(s *seat) {
			for what, fields := range map[string]string{"bob": bob, "alice": alice, "right": right, "wrong": wrong, "nobody": ""} {
				s.t.Run(what, func(t *testing.T) { s.enter(what, fields) })
			}
			s.out = *sorted(&s.out)
		})
	}
}

// sorted puts the lines of a diary in order.
func sorted(b *strings.Builder) *strings.Builder {
	lines := strings.Split(b.String(), "\n")
	for i := range lines {
		for j := i; j > 0 && lines[j] < lines[j-1]; j-- {
			lines[j], lines[j-1] = lines[j-1], lines[j]
		}
	}
	out := new(strings.Builder)
	out.WriteString(strings.Join(lines, "\n"))
	return out
}

const users = `accounts {
	A { users: [ { user: bob, password: secret }, { user: tcp, password: x, allowed_connection_types: [STANDARD] } ] }
	B { users: [ { user: alice, password: secret, allowed_connection_types: [websocket] }, { user: mqtt, password: x, allowed_connection_types: [MQTT] } ] }
}
`

// TestUsers: kinds of connections, and whom the listener makes of those who say nothing.
func TestUsers(t *testing.T) {
	for _, c := range [][2]string{{"", users}, {"no_auth_user: bob", users}, {"no_auth_user: alice", users + "no_auth_user: bob"},
		{"", users + "no_auth_user: bob"}} {
		compare(t, c[0], c[1], func(s *seat) {
			s.enter("bob", bob)
			s.enter("alice", alice)
			s.enter("tcp", `"user":"tcp","pass":"x"`)
			s.enter("mqtt", `"user":"mqtt","pass":"x"`)
			s.enter("wrong", `"user":"bob","pass":"wrong"`)
			s.enter("nobody", "")
			k, _ := s.open(request("/"))
			_, _, err := k.read()
			harness.Must(s.t, err)
			k.talk("PING first", frame(0x82, "PING\r\n"), frame(0x82, hello))
		})
	}
}

// TestCookies: cookies say what CONNECT leaves out.
func TestCookies(t *testing.T) {
	compare(t, "user_cookie: u, pass_cookie: p, token_cookie: t", "authorization { user: bob, password: secret }", func(s *seat) {
		s.enter("both", "", "Cookie: u=bob; p=secret")
		s.enter("quoted", "", `Cookie: u="bob"`, "Cookie: p=secret")
		s.enter("wrong password", "", "Cookie: u=bob; p=x")
		s.enter("wrong user", "", "Cookie: u=x; p=secret")
		s.enter("other case", "", "Cookie: U=bob; P=secret")
		s.enter("one cookie, one field", `"user":"bob"`, "Cookie: u=x; p=secret")
		s.enter("fields win", bob, "Cookie: u=x; p=x")
	})
	compare(t, "token_cookie: t", "authorization { token: right }", func(s *seat) {
		s.enter("right", "", "Cookie: t=right")
		s.enter("wrong", "", "Cookie: t=x")
		s.enter("field wins", right, "Cookie: t=x")
	})
}

// TestTokensOfOperators: a browser brings its JWT in a cookie.
func TestTokensOfOperators(t *testing.T) {
	pair := func(create func(nkeys.Alg) (nkeys.KeyPair, error)) (nkeys.KeyPair, string) {
		kp, err := create(nkeys.AlgEd25519)
		harness.Must(t, err)
		pub, err := kp.PublicKey()
		harness.Must(t, err)
		return kp, pub
	}
	operator, operatorKey := pair(nkeys.CreateOperator)
	acc, accKey := pair(nkeys.CreateAccount)
	oc := jwt.NewOperatorClaims(operatorKey)
	operatorToken, err := oc.Encode(operator)
	harness.Must(t, err)
	accountToken, err := jwt.NewAccountClaims(accKey).Encode(operator)
	harness.Must(t, err)
	user := func(bearer bool, types ...string) string {
		_, key := pair(nkeys.CreateUser)
		u := jwt.NewUserClaims(key)
		u.BearerToken = bearer
		u.AllowedConnectionTypes.Add(types...)
		token, err := u.Encode(acc)
		harness.Must(t, err)
		return token
	}
	bearer, plain := user(true), user(false)
	compare(t, "jwt_cookie: j", fmt.Sprintf("operator: %s\nresolver: MEMORY\nresolver_preload { %s: %s }", operatorToken, accKey,
		accountToken), func(s *seat) {
		s.enter("bearer", "", "Cookie: j="+bearer)
		s.enter("without a signature", "", "Cookie: j="+plain)
		s.enter("its own token counts", fmt.Sprintf("%q:%q", "jwt", bearer), "Cookie: j="+plain)
		s.enter("this kind and one of the future", fmt.Sprintf("%q:%q", "jwt", user(true, "WEBSOCKET", "SomeNewType")))
		s.enter("another kind", fmt.Sprintf("%q:%q", "jwt", user(true, "SomeNewType")))
		s.enter("none", "")
	})
}

// TestAuthTimeout: the listener's own time counts.
func TestAuthTimeout(t *testing.T) {
	compare(t, "authorization { user: bob, password: secret, timeout: 0.05 }", "authorization { timeout: 60 }", func(s *seat) {
		k, _ := s.open(request("/"))
		_, _, err := k.read()
		harness.Must(t, err)
		s.note("%s", k.hear())
	})
	compare(t, "", "authorization { user: bob, password: secret, timeout: 0.05 }", func(s *seat) {
		k, _ := s.open(request("/"))
		_, _, err := k.read()
		harness.Must(t, err)
		s.note("%s", k.hear())
	})
}

// TestNkeys: users with nkeys may be limited to kinds of connections as well.
func TestNkeys(t *testing.T) {
	kp, err := nkeys.CreateUser(nkeys.AlgEd25519)
	harness.Must(t, err)
	key, err := kp.PublicKey()
	harness.Must(t, err)
	for _, types := range []string{"", "[WEBSOCKET]", "[standard, WebSocket]", "[STANDARD]"} {
		option := ""
		if types != "" {
			option = ", allowed_connection_types: " + types
		}
		compare(t, "", fmt.Sprintf("authorization { users: [ { nkey: %s%s } ] }", key, option), func(s *seat) {
			// A client that is refused may see only that the connection has ended.
			nc, err := nats.Connect("ws://"+s.web, nats.Timeout(harness.Patience), nats.Nkey(key, kp.Sign))
			s.note("%s: refused %t", types, err != nil)
			if err == nil {
				nc.Close()
			}
		})
	}
}

// TestTLSUsers: the user of a certificate may be limited to kinds of connections.
func TestTLSUsers(t *testing.T) {
	block, client := certificate(t)
	mapped := strings.Replace(block, "tls {", "tls { verify_and_map: true, ", 1)
	for _, types := range []string{"[WEBSOCKET]", "[STANDARD]"} {
		users := `authorization { users: [ { user: "CN=web,OU=NATS.io", allowed_connection_types: ` + types + ` } ] }`
		compare(t, mapped, users, func(s *seat) {
			s.secure = client
			s.enter(types, "")
		})
	}
}

// TestTLS: certificates of clients, those who speak HTTP, and those who give up.
func TestTLS(t *testing.T) {
	block, client := certificate(t)
	mapped := strings.Replace(block, "tls {", "tls { verify_and_map: true, ", 1)
	compare(t, mapped, `authorization { users: [ { user: "CN=web,OU=NATS.io" }, { user: bob, password: secret } ] }`, func(s *seat) {
		s.secure = client
		k, _ := s.open(request("/"))
		first, payload, err := k.read()
		harness.Must(t, err)
		s.note("%02x %s", first, s.plainInfo(string(payload)))
		s.enter("by certificate", "")
		anonymous := client.Clone()
		anonymous.Certificates = nil
		s.secure = anonymous
		nc := s.dial().(*tls.Conn)
		_, err = io.WriteString(nc, request("/"))
		if err == nil {
			_, err = nc.Read(make([]byte, 1))
		}
		s.note("without a certificate: %v", err)
		s.secure = nil
		plain := s.dial()
		_, err = io.WriteString(plain, request("/"))
		harness.Must(t, err)
		answer, _ := io.ReadAll(plain)
		s.note("HTTP: %q", answer)
	})
}

// TestMonitoring: what the pages and the log show of the listener and its clients.
func TestMonitoring(t *testing.T) {
	compare(t, `compression: true, handshake_timeout: "5s", same_origin: true, allowed_origins: ["http://a", "https://b:1"], advertise: `+
		`"example:99"`, "", func(s *seat) {
		page := func(path string) map[string]any {
			r, err := http.Get("http://" + s.Await(`Starting http monitor on (\S+)$`)[1] + path)
			harness.Must(t, err)
			defer r.Body.Close()
			var v map[string]any
			harness.Must(t, json.NewDecoder(r.Body).Decode(&v))
			return v
		}
		show := func(v any) string {
			b, err := json.Marshal(v)
			harness.Must(t, err)
			return strings.ReplaceAll(string(b), s.web[strings.LastIndex(s.web, ":")+1:], "PORT")
		}
		s.note("%s", show(page("/varz")["websocket"]))
		s.note("%s", show(page("/healthz")))
		k, _ := s.open(request("/", "X-Forwarded-For: 1.2.3.4"))
		_, payload, err := k.read()
		harness.Must(t, err)
		s.note("%s", s.plainInfo(string(payload)))
		k.talk("open", frame(0x82, hello))
		conn := page("/connz")["connections"].([]any)[0].(map[string]any)
		s.note("%v %v %v", conn["kind"], conn["type"], conn["ip"])
		s.Await(`1\.2\.3\.4/127\.0\.0\.1:\d+ - wid:\d+ - Client connection created`)
		k2, _ := s.open(request("/", "X-Forwarded-For: ::1"))
		s.Await(`\[::1\]/127\.0\.0\.1:\d+ - wid:\d+ - Client connection created`)
		_ = k2.Close()
		for _, lines := range [][]string{{"X-Forwarded-For: 1.1.1.1", "x-forwarded-for: 2.2.2.2"}, {"X-Forwarded-For: 1.1.1.1, 2.2.2.2"},
			{"X-Forwarded-For: here"}, {"X-Forwarded-For:"}} {
			k, _ := s.open(request("/", lines...))
			s.note("%q: %q", lines, s.Await(`\] (\S*)` + regexpQuote(k.LocalAddr().String()) + ` - wid:\d+ - Client connection created`)[1])
		}
	})
}

// TestPackedStranger: before the login, a client cannot make the server keep a long packed
// message. Afterwards it can send one.
func TestPackedStranger(t *testing.T) {
	s := start(t, harness.Peregrine, "compression: true", "authorization { user: bob, password: secret, timeout: 60 }")
	long := make([]byte, 200_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(long)
	for i := range long {
		long[i] = ' ' + long[i]%64
	}
	message := frame(0xc2, packed("PUB a 200000\r\n"+string(long)+"\r\nPING\r\n"))
	k, _ := s.open(request("/", "Sec-WebSocket-Extensions: permessage-deflate"))
	_, _ = k.Write(message[:100_000]) // the server may close before it has read all
	if heard := k.hear(); !strings.Contains(heard, "maximum payload exceeded") {
		t.Errorf("a stranger hears %s", heard)
	}
	k, _ = s.open(request("/", "Sec-WebSocket-Extensions: permessage-deflate"))
	_, _, err := k.read()
	harness.Must(t, err)
	k.talk("login", frame(0x82, "CONNECT {\"verbose\":false,"+bob+"}\r\nPING\r\n"))
	k.talk("long message", message)
	if heard := s.out.String(); strings.Count(heard, "PONG") != 2 {
		t.Errorf("a user hears %s", heard)
	}
}
