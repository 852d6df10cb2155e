package cluster

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// secure returns a TLS block for routes.
func secure(t *testing.T) string {
	t.Helper()
	cert, key := harness.Certificate(t)
	return fmt.Sprintf("tls { cert_file: %[1]q, key_file: %[2]q, ca_file: %[1]q, timeout: 10 }", cert, key)
}

// Routes work with TLS, and with compression inside it.
func TestTLS(t *testing.T) {
	t.Parallel()
	compare(t, settings{cluster: secure(t) + "\n  compression: s2_fast"}, func(t *testing.T, a, b *node) string {
		x, y := connect(t, a), connect(t, b)
		sub := harness.Subscribe(t, y, "s", "")
		harness.Heard(t, x, y)
		harness.Heard(t, y, x)
		for _, text := range []string{strings.Repeat("large ", 50_000), "small", "end"} {
			if err := x.Publish("s", []byte(text)); err != nil {
				t.Fatal(err)
			}
		}
		return fmt.Sprint(len(harness.Take(t, sub)), modesOf(t, a, ""), modesOf(t, b, ""))
	})
}

// A server with a wrong password is no part of the cluster until a reload gives it the right one.
func TestRoutePassword(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, a, b *node) string {
		// compare has started two servers without passwords. They stay apart from this one.
		guarded := start(t, a.Seat, "guarded", settings{cluster: "authorization { user: r, password: right, timeout: 5 }"})
		wrong := &node{Server: guarded.Server, route: "r:wrong@" + guarded.route}
		joins := start(t, b.Seat, "joins", settings{}, wrong)
		joins.Await(`Authorization Violation`)
		if n := harness.Page(t, guarded.Server, "/routez")["num_routes"]; n != 0.0 {
			t.Errorf("%v routes with a wrong password", n)
		}
		path := joins.ConfigFile()
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(strings.Replace(string(text), "r:wrong@", "r:right@", 1)), 0o600); err != nil {
			t.Fatal(err)
		}
		joins.Signal(syscall.SIGHUP)
		harness.Heard(t, connect(t, guarded), connect(t, joins))
		return "joined"
	})
}

// Permissions of a route select the interest that crosses it.
func TestRoutePermissions(t *testing.T) {
	t.Parallel()
	compare(t, settings{cluster: `permissions { import: { deny: "in.>" }, export: { deny: "out.>" } }`},
		func(t *testing.T, a, b *node) string {
			x, y := connect(t, a), connect(t, b)
			for _, subject := range []string{"in.a", "out.a", "free.a"} {
				if _, err := y.Subscribe(subject, func(m *nats.Msg) { _ = m.Respond(nil) }); err != nil {
					t.Fatal(err)
				}
			}
			harness.Heard(t, x, y)
			var out strings.Builder
			for _, subject := range []string{"in.a", "out.a", "free.a"} {
				_, err := x.Request(subject, nil, harness.Patience)
				fmt.Fprintln(&out, subject, err)
			}
			return out.String()
		})
}
