package rebinding

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"testing"
)

func TestAllows(t *testing.T) {
	address := func(text string) net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(text)) }
	const loopback, all, lan = "127.0.0.1:8222", "0.0.0.0:8222", "192.0.2.1:8222"
	check := func(want bool, listener, reached, host, header string, named ...string) {
		t.Helper()
		r := &http.Request{Host: host, Header: http.Header{header: {"x"}}}
		if header == "TLS" {
			r.TLS = new(tls.ConnectionState)
		}
		r = r.WithContext(context.WithValue(t.Context(), http.LocalAddrContextKey, address(reached)))
		if got := Allows(r, address(listener), named); got != want {
			t.Errorf("Host %q with %q at %s: allowed %v, want %v", host, header, listener, got, want)
		}
	}
	for _, host := range []string{"", "127.0.0.1:8222", "[::1]:8222", "LocalHost.:8222", "a.localhost", "nats:8222"} {
		check(true, loopback, loopback, host, "")
	}
	for _, host := range []string{"other.example", "other.example:8222", "localhost.other.example", "127.0.0.1.other.example:8222"} {
		check(false, loopback, loopback, host, "")
		check(false, all, loopback, host, "Accept-Language")
		check(true, all, loopback, host, "")
		check(true, all, lan, host, "Accept-Language")
		check(true, loopback, loopback, host, "TLS")
	}
	check(true, loopback, loopback, "proxy.example", "X-Forwarded-For")
	check(false, loopback, loopback, "other.example:8222", "X-Forwarded-For")
	check(true, loopback, loopback, "a.example:8222", "", "a.example")
	check(true, loopback, loopback, "a.example", "", "a.example:443")
	check(true, all, lan, "[::1]:80", "", "[::1]:80")
	check(false, all, lan, "a.example:1", "", "a.example:443")
	check(false, loopback, loopback, "proxy.example", "X-Forwarded-For", "a.example")
}
