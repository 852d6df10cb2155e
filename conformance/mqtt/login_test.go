package mqtt

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/stall"
)

// each runs f against nats-server in version 3.1.1, and against Peregrine in both versions. Each run has a server of its own.
func each(t *testing.T, block, rest string, f func(t *testing.T, x *stage)) {
	t.Run("nats-server", func(t *testing.T) {
		t.Parallel()
		f(t, start(t, harness.Reference, block, rest).plain(t, 4))
	})
	ours(t, block, rest, f)
}

// ours is each without nats-server.
func ours(t *testing.T, block, rest string, f func(t *testing.T, x *stage)) {
	t.Parallel()
	bothVersions(t, func(t *testing.T, version byte) {
		t.Parallel()
		f(t, start(t, harness.Peregrine, block, rest).plain(t, version))
	})
}

func (x *stage) denied(l login) {
	x.t.Helper()
	x.dial().denied(l)
}

func (c *client) denied(l login) {
	c.t.Helper()
	c.login(l, c.by("CONNACK 05", "CONNACK 87"), "EOF")
}

func (x *stage) as(user string) *client {
	x.t.Helper()
	return x.connect(login{user: user, password: "p"})
}

const slowLogin = "timeout: 120"

func TestSingleLogins(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		block, rest string
		good        login
	}{
		"user of the server":  {"", "user: u, password: p", login{user: "u", password: "p"}},
		"user of the block":   {"authorization { user: m, password: p }", "user: u, password: p", login{user: "m", password: "p"}},
		"token of the server": {"", "token: p", login{user: "anybody", password: "p"}},
		"token of the block":  {"authorization { token: m }", "token: p", login{user: "anybody", password: "m"}},
	} {
		t.Run(name, func(t *testing.T) {
			each(t, c.block, "authorization { "+c.rest+", "+slowLogin+" }", func(t *testing.T, x *stage) {
				x.connect(c.good).ping()
				x.denied(login{})
				x.denied(login{user: c.good.user, password: "wrong"})
				if c.block != "" {
					x.denied(login{user: "u", password: "p"})
				}
			})
		})
	}
}

// bcryptOfP is a hash of "p", which a worker checks while the connection waits.
const bcryptOfP = "$2a$04$YhNWK1BMKZO6vjiw7mndwOz3yFuovzWWveoDsQk/xtOAEzFH59DEG"

const webBlock = "websocket { listen: \"127.0.0.1:-1\", no_tls: true }\n"

func TestUsersAndAccounts(t *testing.T) {
	each(t, "no_auth_user: guest", webBlock+`
		authorization { `+slowLogin+` }
		accounts {
			A { jetstream: enabled, users: [
				{user: a, password: "`+bcryptOfP+`"}, {user: tcp, password: p, allowed_connection_types: [MQTT]},
				{user: web, password: p, allowed_connection_types: [MQTT_WS]}, {user: nats, password: p, allowed_connection_types: [STANDARD]} ] }
			B { jetstream: enabled, users: [{user: guest, password: p}] }
			C { users: [{user: none, password: p}] }
			D { jetstream: enabled, limits { max_connections: 1 }, users: [{user: one, password: p}] }
		}`, func(t *testing.T, x *stage) {
		a, guest := x.dial(), x.clean("same").sub("#", 1)
		a.send(a.connectPacket(login{id: "same", user: "a", password: "p"}), a.subscribePacket(1, nil, "#", 1))
		a.expect("CONNACK 00", "SUBACK 01")
		x.as("tcp").pub("a", 1, "A")
		x.clean("").pub("a", 1, "B")
		a.receive("a q1: A")
		guest.receive("a q1: B")
		x.denied(login{user: "a", password: "wrong"})
		x.denied(login{user: "web", password: "p"})
		x.denied(login{user: "nats", password: "p"})
		x.web().denied(login{user: "tcp", password: "p"})
		x.web().login(login{user: "web", password: "p"}, "CONNACK 00").pub("a", 1, "web")
		a.receive("a q1: web")
		harness.Reload(t, x.Server, "allowed_connection_types: [MQTT]}", "allowed_connection_types: [MQTT, MQTT_WS]}")
		x.web().login(login{user: "tcp", password: "p"}, "CONNACK 00")

		x.as("one")
		for user, v5 := range map[string]string{"none": "CONNACK 88", "one": "CONNACK 97"} {
			c := x.dial()
			if x.ours() {
				c.login(login{user: user, password: "p"}, c.by("CONNACK 03", v5), "EOF")
			} else {
				c.send(c.connectPacket(login{user: user, password: "p"}))
				if c.read().text == "CONNACK 00" {
					t.Errorf("%s is accepted", user)
				}
			}
		}
	})
}

// webConn sends each write as several binary messages, so that packets are cut.
type webConn struct {
	net.Conn
	ws   *websocket.Conn
	rest []byte
}

func (c *webConn) Read(p []byte) (int, error) {
	for len(c.rest) == 0 {
		kind, b, err := c.ws.ReadMessage()
		if err != nil || kind != websocket.BinaryMessage {
			return 0, io.EOF
		}
		c.rest = b
	}
	n := copy(p, c.rest)
	c.rest = c.rest[n:]
	return n, nil
}

func (c *webConn) Write(p []byte) (int, error) {
	for _, piece := range [][]byte{p[:1], p[1 : 1+len(p)/2], p[1+len(p)/2:]} {
		if err := c.ws.WriteMessage(websocket.BinaryMessage, piece); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

func (s *server) webURL() string {
	return s.Await(`Listening for websocket clients on (\S+)$`)[1] + "/mqtt"
}

func (x *stage) web() *client {
	x.t.Helper()
	ws, _, err := (&websocket.Dialer{Subprotocols: []string{"mqtt"}}).Dial(x.webURL(), nil)
	if err != nil || ws.Subprotocol() != "mqtt" {
		x.t.Fatalf("no WebSocket connection with the subprotocol mqtt: %v", err)
	}
	return x.over(&webConn{Conn: ws.NetConn(), ws: ws})
}

func TestWebSocket(t *testing.T) {
	each(t, "authorization { user: m, password: p, "+slowLogin+" }",
		`websocket { listen: "127.0.0.1:-1", no_tls: true, authorization { user: w, password: p } }`, func(t *testing.T, x *stage) {
			x.web().denied(login{user: "w", password: "p"})
			c := x.web().login(login{id: "c", keep: true, user: "m", password: "p"}, "CONNACK 00")
			c.send(c.subscribePacket(1, nil, "a", 2), pingReq)
			c.expectAny("SUBACK 02", "PINGRESP") // MQTT gives them no order
			for qos := range 3 {
				payload := strings.Repeat("x", 1+qos*50_000)
				x.web().login(login{user: "m", password: "p"}, "CONNACK 00").pub("a", qos, payload)
				c.receive(fmt.Sprintf("a q%d: %s", qos, payload))
			}
			if x.ours() { // nats-server reads text messages, too
				_ = c.conn.(*webConn).ws.WriteMessage(websocket.TextMessage, pingReq)
				c.expect("EOF")
			}
		})
}

func TestTLS(t *testing.T) {
	cert, key := harness.Certificate(t)
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(harness.Value(os.ReadFile(cert)))
	block := fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %q, verify_and_map: true, timeout: 120 }", cert, key, cert)
	each(t, block, webBlock+`authorization { `+slowLogin+`, users: [{user: "CN=server"}] }`, func(t *testing.T, x *stage) {
		dial := func(certs ...tls.Certificate) *client {
			return x.over(tls.Client(harness.Value(net.Dial("tcp", x.mqtt)),
				&tls.Config{RootCAs: pool, ServerName: "127.0.0.1", Certificates: certs}))
		}
		own := harness.Value(tls.LoadX509KeyPair(cert, key))
		c := dial(own).login(login{id: "c", keep: true}, "CONNACK 00").sub("a", 1)
		dial(own).login(login{}, "CONNACK 00").pub("a", 1, "m")
		c.receive("a q1: m")
		for _, stranger := range []*client{dial(), x.dial()} {
			stranger.send(stranger.connectPacket(login{}))
			if strings.HasPrefix(stranger.read().text, "CONNACK") {
				t.Error("a client without a certificate gets a CONNACK")
			}
		}
		if x.ours() {
			x.web().denied(login{user: "CN=server"}) // this listener has no certificates
			harness.Reload(t, x.Server, "verify_and_map", `pinned_certs: ["`+strings.Repeat("0", 64)+`"], verify_and_map`)
			x.closed(c, "DISCONNECT 80")
		}
	})
}

// connectInTime connects with credentials or to a server that leave the client little time. A stall may cause another attempt.
func (x *stage) connectInTime(credentials func() login) (c *client) {
	x.t.Helper()
	err := stall.Retry(x.t, 250*time.Millisecond, func(int) error {
		c = x.dial()
		c.send(c.connectPacket(credentials()))
		if got := c.read().text; got != "CONNACK 00" {
			return fmt.Errorf("CONNECT is answered with %q", got)
		}
		return nil
	})
	if err != nil {
		x.t.Fatal(err)
	}
	return c
}

func TestConnectTimeout(t *testing.T) {
	each(t, "authorization { token: p, timeout: 0.5 }", "", func(t *testing.T, x *stage) {
		c := x.connectInTime(func() login { return login{user: "u", password: "p"} })
		endless := x.dial()
		endless.send([]byte{0x10, 0xff, 0x7f, 0, 4, 'M', 'Q'})
		endless.expect("EOF")
		c.ping()
	})
}

func TestOperator(t *testing.T) {
	operator, account := harness.Value(nkeys.CreateOperator(nkeys.AlgEd25519)), harness.Value(nkeys.CreateAccount(nkeys.AlgEd25519))
	system, name := harness.Value(harness.Value(nkeys.CreateAccount(nkeys.AlgEd25519)).PublicKey()), harness.Value(account.PublicKey())
	claims := jwt.NewAccountClaims(name)
	claims.Limits.DiskStorage = -1
	user := func(change func(u *jwt.UserClaims)) login {
		u := jwt.NewUserClaims(harness.Value(harness.Value(nkeys.CreateUser(nkeys.AlgEd25519)).PublicKey()))
		u.BearerToken = true
		change(u)
		return login{user: "ignored", password: harness.Value(u.Encode(account))}
	}
	each(t, "authorization { "+slowLogin+" }",
		fmt.Sprintf("operator: %s\nsystem_account: %s\nresolver: MEMORY\nresolver_preload { %s: %s, %s: %s }",
			harness.Value(jwt.NewOperatorClaims(harness.Value(operator.PublicKey())).Encode(operator)), system,
			name, harness.Value(claims.Encode(operator)), system,
			harness.Value(jwt.NewAccountClaims(system).Encode(operator))), func(t *testing.T, x *stage) {
			x.connect(user(func(u *jwt.UserClaims) { u.AllowedConnectionTypes.Add("MQTT", "SomeNewType") })).pub("a", 1, "m")
			x.denied(user(func(u *jwt.UserClaims) { u.BearerToken = false }))
			x.denied(user(func(u *jwt.UserClaims) { u.AllowedConnectionTypes.Add("STANDARD") }))
			x.denied(login{user: "u", password: "no token"})
			c := x.connect(user(func(u *jwt.UserClaims) { u.Limits.Subs, u.Limits.Payload = 1, 200 }))
			c.subscribe(c.by("SUBACK 00 80", "SUBACK 00 97"), "a", 0, "b", 0)
			c.send(c.publishPacket(msg{topic: "a", payload: strings.Repeat("x", 200)}))
			x.closed(c, "DISCONNECT 95")
			c = x.connectInTime(func() login { return user(func(u *jwt.UserClaims) { u.Expires = time.Now().Unix() + 3 }) })
			x.closed(c, "DISCONNECT a0")
		})
}

func TestCallout(t *testing.T) {
	issuer := harness.Value(nkeys.CreateAccount(nkeys.AlgEd25519))
	each(t, "", fmt.Sprintf(`accounts { AUTH { users: [{user: auth, password: p}] }, APP { jetstream: enabled } }
		authorization { %s, auth_callout { issuer: %s, account: AUTH, auth_users: [auth] } }`, slowLogin,
		harness.Value(issuer.PublicKey())), func(t *testing.T, x *stage) {
		nc := harness.Connect(t, x.Server, nats.UserInfo("auth", "p"))
		harness.Value(nc.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
			q := harness.Value(jwt.DecodeAuthorizationRequestClaims(string(m.Data)))
			answer := jwt.NewAuthorizationResponseClaims(q.UserNkey)
			answer.Audience, answer.Error = q.Server.ID, "unknown device"
			if q.ClientInformation.MQTT == "device" && q.ClientInformation.Type == "mqtt" && q.ConnectOptions.Password == "secret" {
				u := jwt.NewUserClaims(q.UserNkey)
				u.Audience, answer.Error = "APP", ""
				answer.Jwt = harness.Value(u.Encode(issuer))
			}
			_ = m.Respond([]byte(harness.Value(answer.Encode(issuer))))
		}))
		harness.Flush(t, nc)
		x.connect(login{id: "device", keep: true, user: "u", password: "secret"}).pub("a", 1, "m")
		x.denied(login{id: "other", user: "u", password: "secret"})
	})
}

const restricted = `authorization { ` + slowLogin + `, users: [
	{user: all, password: p}
	{user: foo, password: p, permissions { subscribe { allow: ["foo.*", "bar", "bar.>"], deny: "foo.baz" }, publish: ["foo.*", "old.*"] }}
	{user: public, password: p, permissions { subscribe { deny: "secret.>" } }}
	{user: zero, password: p, permissions { subscribe { deny: "$MQTT.sub.>" } }}
	{user: service, password: p, permissions { publish { deny: ">" }, allow_responses: true }}
]}`

func TestPermissions(t *testing.T) {
	each(t, "", restricted, func(t *testing.T, x *stage) {
		foo, all := x.as("foo"), x.as("all")
		foo.subscribe(foo.by("SUBACK 01 00 80 80 80", "SUBACK 01 00 87 87 87"), "foo/+", 1, "foo/*", 0, "foo/baz", 1, "foo/#", 0, "foo/+/+", 0)
		foo.disconnect()
		x.as("zero").subscribe(foo.by("SUBACK 00 80", "SUBACK 00 87"), "a", 0, "b", 1)

		all.retain("secret/old", 1, "no")
		public := x.connect(login{id: "public", keep: true, user: "public", password: "p"}).sub("#", 1)
		all.pub("secret/a", 0, "no")
		all.pub("secret/a", 1, "no")
		all.pub("a", 1, "live")
		public.receive("a q1: live")
		public.ping()
		public.disconnect()
		all.pub("secret/a", 1, "no")
		all.pub("a", 1, "queued")
		public = x.try(login{id: "public", keep: true, user: "public", password: "p"}, "CONNACK 00 present")
		public.receive("a q1: queued")

		foo = x.connect(login{user: "foo", password: "p", will: &msg{topic: "will", payload: "no", qos: 1, retain: true}})
		for qos := range 3 {
			foo.send(foo.publishPacket(msg{topic: "a", qos: qos, id: 5, payload: "no", retain: true}))
		}
		foo.expect(foo.by("PUBACK 5", "PUBACK 5 87"), foo.by("PUBREC 5", "PUBREC 5 87"))
		foo.cut()
		all.retain("end", 1, "end")
		public.receive("end q1: end")
		x.as("all").sub("a", 0).sub("will", 0).sub("end", 0).receive("end q0 retain: end")
	})
}

// "foo/#" is wider than the allowed "foo.*".
func TestFilterWiderThanAllowed(t *testing.T) {
	const users = `authorization { ` + slowLogin + `, users: [
		{user: all, password: p}
		{user: device, password: p}
		{user: narrow, password: p, permissions { subscribe: ["foo", "foo.*"] }}
		{user: holed, password: p, permissions { subscribe { deny: "foo.*" } }}
	]}`
	ours(t, "", users, func(t *testing.T, x *stage) {
		all, kept := x.as("all"), login{id: "s", keep: true, user: "device", password: "p"}
		narrow := x.as("narrow")
		narrow.subscribe(narrow.by("SUBACK 80 80 01", "SUBACK 87 87 01"), "foo/#", 1, "$share/g/foo/#", 0, "foo/+", 1)

		x.connect(kept).sub("foo/#", 1).sub("foo/+", 1).disconnect()
		all.retain("foo/old", 1, "no")
		holed := x.as("holed").sub("foo/#", 0)
		all.pub("foo/a/secret", 1, "deep")
		all.pub("foo/a", 1, "m")
		all.pub("foo/b/c", 1, "deep")
		holed.receive("foo/a/secret q0: deep", "foo/b/c q0: deep")
		harness.Reload(t, x.Server, "{user: device,", `{permissions { subscribe: ["foo", "foo.*"] }, user: device,`)
		x.try(kept, "CONNACK 00 present").receive("foo/old q1: no", "foo/a q1: m")
	})
}

// With wideFoo, the user foo has no restrictions. A reload that replaces it by narrowFoo gives it those of restricted.
const (
	narrowFoo = `{user: foo, password: p, permissions`
	wideFoo   = `{user: foo, password: p}, {user: spare, password: p, permissions`
)

func TestPermissionsOfSessions(t *testing.T) {
	ours(t, "", strings.Replace(restricted, narrowFoo, wideFoo, 1), func(t *testing.T, x *stage) {
		all, kept := x.as("all"), login{id: "s", keep: true, user: "foo", password: "p"}
		c := x.connect(kept).sub("private", 1).sub("foo/+", 1).sub("bar/#", 1)
		all.pub("private", 1, "no")
		c.expect("PUBLISH private q1: no")
		c.cut()
		for _, topic := range []string{"private", "foo/baz", "bar/a", "foo/a"} {
			all.pub(topic, 1, "m")
		}
		harness.Reload(t, x.Server, wideFoo, narrowFoo)
		c = x.try(kept, "CONNACK 00 present")
		c.receive("bar/a q1: m", "foo/a q1: m")

		// The server's own subjects are closed to everybody.
		all.send(all.publishPacket(msg{topic: "$MQTT/rmsgs/foo/forged", qos: 1, id: 1, payload: "no"}))
		all.expect(all.by("PUBACK 1", "PUBACK 1 87"))
		c.retain("old/a", 1, "no")
		c.publish(msg{topic: "foo/kept", payload: "m", retain: true})
		c.receive("foo/kept q0: m")

		harness.Reload(t, x.Server, `allow: ["foo.*", "bar", "bar.>"], deny: "foo.baz" }, publish: ["foo.*", "old.*"]`,
			`allow: ["bar", "bar.>"] }, publish: ["foo.*"]`)
		all.pub("foo/a", 1, "no")
		all.pub("foo/a", 0, "no")
		all.pub("bar/a", 1, "m")
		c.receive("bar/a q1: m")
		nc := harness.Connect(t, x.Server, nats.UserInfo("all", "p"))
		harness.Poll(t, "the retained message without a permission is deleted", func() bool { return stored(t, nc, "$MQTT_rmsgs") == 1 })
		x.as("all").sub("+/+", 0).receive("foo/kept q0 retain: m")

		harness.Reload(t, x.Server, "{user: foo,", "{user: other,")
		x.closed(c, "DISCONNECT 98")
	})
}

// TestSuspendedFilters resumes a session whose user has lost the permission for a filter. The session keeps the filter and its queue.
func TestSuspendedFilters(t *testing.T) {
	ours(t, "", strings.Replace(restricted, narrowFoo, wideFoo, 1), func(t *testing.T, x *stage) {
		all, full, less := x.as("all"), login{id: "s", keep: true, user: "all", password: "p"},
			login{id: "s", keep: true, user: "foo", password: "p"}
		c := x.connect(less).sub("private", 2).sub("dropped", 1).sub("foo/+", 1)
		all.pub("private", 1, "sent")
		c.expect("PUBLISH private q1: sent")
		c.cut()
		want := []string{"private q1: sent"}
		for i := range 300 {
			all.pub("private", 1+i%2, fmt.Sprint(i))
			want = append(want, fmt.Sprintf("private q%d: %d", 1+i%2, i))
		}
		all.pub("dropped", 1, "no")
		all.pub("foo/a", 1, "m")

		harness.Reload(t, x.Server, wideFoo, narrowFoo)
		c = x.try(less, "CONNACK 00 present")
		c.receive("foo/a q1: m")
		c.subscribe(c.by("SUBACK 80", "SUBACK 87"), "private", 1)
		c.unsubscribe("00", "dropped")
		all.pub("private", 1, "while suspended")
		c.ping()
		c.disconnect()
		x.Stop()

		x = x.at(x.again(t))
		c = x.try(full, "CONNACK 00 present")
		c.receive(want...)
		all = x.as("all")
		all.pub("dropped", 1, "no")
		all.pub("private", 1, "again")
		c.receive("private q1: again")
		nc := x.nats(nats.UserInfo("all", "p"))
		harness.Poll(t, "only the window is left", func() bool { return stored(t, nc, "$MQTT_msgs") == 1 })
	})
}

// TestLowerLimit resumes a session under a max_subscriptions that its filters exceed.
func TestLowerLimit(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", "max_subscriptions: 10").plain(t, 5)
	restart := func(from, to string) {
		x.Stop()
		text := strings.Replace(string(harness.Value(os.ReadFile(x.ConfigFile()))), "max_subscriptions: "+from, "max_subscriptions: "+to, 1)
		x = x.at(startFile(t, harness.Peregrine, harness.File(t, "server.conf", text)))
	}
	x.kept("c").sub("a", 1).sub("b", 1).disconnect()
	p := x.clean("p")
	p.pub("b", 1, "m")
	p.pub("a", 1, "m")
	restart("10", "1")
	c := x.resume("c")
	c.receive("a q1: m")
	c.subscribe("SUBACK 97", "c", 0)
	c.disconnect()
	restart("1", "10")
	c = x.resume("c")
	c.receive("b q1: m")
	x.clean("p").pub("b", 0, "live")
	c.receive("b q0: live")
}

// TestReloadDeniesQoS denies $MQTT.sub.> to a connected user, and allows it again.
func TestReloadDeniesQoS(t *testing.T) {
	ours(t, "", restricted, func(t *testing.T, x *stage) {
		all, c := x.as("all"), x.connect(login{id: "c", keep: true, user: "public", password: "p"}).sub("one", 1).sub("zero", 0)
		harness.Reload(t, x.Server, `deny: "secret.>"`, `deny: ["secret.>", "$MQTT.sub.>"]`)
		x.Await(`Suspended MQTT filter "one"`)
		c.sub("zero", 0) // the broker has seen the reload
		all.pub("one", 1, "no")
		all.pub("one", 0, "no")
		all.pub("zero", 1, "m")
		c.receive("zero q0: m")
		harness.Reload(t, x.Server, `deny: ["secret.>", "$MQTT.sub.>"]`, `deny: "secret.>"`)
		c.sub("zero", 0)
		all.pub("one", 1, "m")
		c.receive("one q1: m")
	})
}

// TestDeniedMember has two absent members of a group. One may not get some of the subjects, also after a restart.
func TestDeniedMember(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", restricted).plain(t, 5)
	member := func(user string) login { return login{id: user, keep: true, user: user, password: "p"} }
	for _, user := range []string{"public", "all"} {
		x.connect(member(user)).sub("$share/g/+/a", 1).disconnect()
	}
	var want []string
	for round := range 2 {
		p := x.as("all")
		for i := range 4 {
			p.pub("secret/a", 1, fmt.Sprint(round, i))
			want = append(want, fmt.Sprint("secret/a q1: ", round, " ", i))
		}
		x.Stop()
		x = x.at(x.again(t))
	}
	x.try(member("all"), "CONNACK 00 present").receive(want...)
}

func TestPermissionToAnswer(t *testing.T) {
	t.Parallel()
	x := start(t, harness.Peregrine, "", restricted).plain(t, 5)
	service, nc := x.as("service").sub("ask", 0), harness.Connect(t, x.Server, nats.UserInfo("all", "p"))
	answers := harness.Subscribe(t, nc, "answer", "")
	_ = nc.PublishRequest("ask", "answer", nil)
	service.receive("ask q0: ")
	service.pub("answer", 1, "once")
	service.send(service.publishPacket(msg{topic: "answer", qos: 1, id: 9}))
	service.expect("PUBACK 9 87")
	if m := harness.Value(answers.NextMsg(harness.Patience)); string(m.Data) != "once" {
		t.Fatalf("got %q", m.Data)
	}
}

// streamInfo is a part of the answer to STREAM.INFO.
type streamInfo struct {
	Config struct {
		Subjects []string
		Replicas int `json:"num_replicas"`
	}
	State *struct {
		Messages int
		Last     int `json:"last_seq"`
	}
	Cluster struct{ Leader string }
}

// describe asks for a stream until it has a leader.
func describe(t *testing.T, nc *nats.Conn, stream string) (info streamInfo) {
	t.Helper()
	harness.Poll(t, "the stream "+stream+" answers", func() bool {
		m, err := nc.Request("$JS.API.STREAM.INFO."+stream, nil, 10*time.Second)
		return err == nil && json.Unmarshal(m.Data, &info) == nil && info.State != nil
	})
	return info
}

// stored returns the number of messages in a stream.
func stored(t *testing.T, nc *nats.Conn, stream string) int {
	t.Helper()
	return describe(t, nc, stream).State.Messages
}
