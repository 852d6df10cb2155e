package clients

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// fips runs a server in FIPS 140 mode, where it has no curve key.
func fips(t *testing.T, seat harness.Seat, mode, config string) *harness.Server {
	t.Helper()
	file := filepath.Join(t.TempDir(), "server.conf")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	return harness.Run(t, seat, "env", "GODEBUG=fips140="+mode, harness.Binary(t, seat), "-a", "127.0.0.1", "-p", "-1", "-c", file)
}

// TestFIPS: a server in FIPS 140 mode works, but for auth callouts: a configuration with one is refused, and so are
// clients of an account whose token asks for encrypted questions.
func TestFIPS(t *testing.T) {
	_, issuer := key(t, nkeys.CreateAccount)
	for _, mode := range []string{"on", "only"} {
		t.Run(mode, func(t *testing.T) {
			harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
				s := fips(t, seat, mode, "websocket { listen: \"127.0.0.1:-1\", no_tls: true }")
				s.Addr = s.Await(`Listening for client connections on (\S+:\d+)$`)[1]
				nc, err := net.Dial("tcp", s.Addr)
				if err != nil {
					t.Fatal(err)
				}
				defer nc.Close()
				info, err := bufio.NewReader(nc).ReadString('\n')
				if err != nil {
					t.Fatal(err)
				}
				web := connect(t, &harness.Server{Addr: s.Addr}, nats.Name("tcp"))
				web.Close()
				ws, err := nats.Connect("ws://"+s.Await(`Listening for websocket clients on ws://(\S+)$`)[1], nats.Timeout(harness.Patience))
				out := fmt.Sprintln("curve key", strings.Contains(info, `"xkey"`), "WebSocket", err)
				if err == nil {
					ws.Close()
				}
				refused := fips(t, seat, mode,
					fmt.Sprintf("authorization { users: [ {user: a, password: b} ], auth_callout { issuer: %s, auth_users: [a] } }", issuer))
				return out + fmt.Sprintln(refused.Exit(), strings.TrimSpace(strings.Join(refused.Log.Lines(), "\n")))
			})
		})
	}
}

func TestOperatorCalloutInFIPSMode(t *testing.T) {
	r := newRealm(t)
	var service string
	serviceUser := r.user(r.acc, func(u *jwt.UserClaims) { service = u.Subject })
	r.account.Authorization.AuthUsers.Add(service)
	_, r.account.Authorization.XKey = curveKey(t, nkeys.AlgX25519)
	user := r.user(r.acc, func(u *jwt.UserClaims) { u.BearerToken = true })
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		s := fips(t, seat, "on",
			fmt.Sprintf("operator: %q\nsystem_account: %s\nauthorization { timeout: 60 }\nresolver: MEMORY\nresolver_preload { %s: %q, %s: %q }",
				r.opToken, r.sysKey, r.sysKey, r.sysToken, r.accKey, r.accountToken()))
		s.Addr = s.Await(`Listening for client connections on (\S+:\d+)$`)[1]
		return fmt.Sprintln("service", outcome(s, serviceUser), "client", outcome(s, user),
			s.Await(`(auth callout not available for account .*)$`)[1])
	})
}
