package websocket

import (
	"net/netip"
	"testing"
)

func TestPagesAtALocalServerWithoutLogin(t *testing.T) {
	loopback := netip.MustParseAddr("127.0.0.1")
	open := Terms{Anonymous: func(Kind) bool { return true }}
	check := func(want bool, terms Terms, from netip.Addr, host, origin string, more ...string) {
		t.Helper()
		r := terms.Answer([]byte(request(get, append(more, "Host: "+host, "Origin: "+origin)...)), from, now)
		if got := r.Peer != nil; got != want {
			t.Errorf("%q at %s from %s %q: accepted %v, want %v", origin, host, from, more, got, want)
		}
	}
	for _, origin := range []string{
		"http://localhost:3000", "https://App.localhost", "http://127.0.0.2", "http://[::1]:5173", "http://0.0.0.0:8000", "file://",
		"chrome-extension://abc",
	} {
		check(true, open, loopback, "127.0.0.1:8080", origin)
	}
	for _, origin := range []string{"https://other.example", "null", "http://203.0.113.5", "http://localhost.other.example", "http://%"} {
		check(false, open, loopback, "127.0.0.1:8080", origin)
		check(false, open, loopback, "local.other.example:8080", origin)
		check(false, open, remote, "localhost:8080", origin) // the published port of a container
		check(false, open, loopback, "nats.test", origin, "X-Forwarded-For: ::1")
		check(true, open, loopback, "127.0.0.1:8080", origin, "X-Forwarded-For: 192.0.2.1")
		check(true, open, remote, "nats.example", origin)
		check(true, Terms{Anonymous: func(Kind) bool { return false }}, loopback, "127.0.0.1:8080", origin)
	}
	check(false, open, loopback, "other.example:8080", "http://other.example:8080") // DNS rebinding
	check(true, open, loopback, "shop.example", "https://shop.example")             // a proxy has ended TLS
	check(true, open, loopback, "laptop:8080", "http://laptop:3000")
	open.SameOrigin = true
	check(false, open, loopback, "other.example:8080", "http://other.example:8080")
	open.SameOrigin = false
	open.Origins = []string{"https://other.example"}
	check(true, open, loopback, "127.0.0.1:8080", "https://other.example")
}
