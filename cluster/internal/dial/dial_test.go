package dial

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// slowNetwork returns a dialer for a test in virtual time. A lookup takes 12 s, and a connection 900 ms. Only the addresses
// in alive answer; serve gets the other end of their connections.
func slowNetwork(ips, alive []string, serve func(net.Conn)) (d *Dialer, tried *[]string) {
	wait := func(ctx context.Context, d time.Duration) error {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(d):
			return nil
		}
	}
	d, tried = New(), new([]string)
	d.LookupHost = func(ctx context.Context, _ string) ([]string, error) { return ips, wait(ctx, 12*time.Second) }
	d.connect = func(ctx context.Context, _, address string) (net.Conn, error) {
		*tried = append(*tried, address)
		takes := time.Hour
		if slices.Contains(alive, address) {
			takes = 900 * time.Millisecond
		}
		if err := wait(ctx, takes); err != nil {
			return nil, err
		}
		near, far := net.Pipe()
		go func() { serve(far); far.Close() }()
		return near, nil
	}
	return d, tried
}

var sixAddresses = []string{"127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.5", "::1"}

// Neither a slow lookup nor dead addresses shorten the time of the address that answers, and dead addresses delay only one attempt.
func TestDialGivesEachAddressItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, tried := slowNetwork(sixAddresses, []string{"[::1]:7"}, func(net.Conn) {})
		for range 50 {
			if _, where, err := d.Dial(t.Context(), "hub.example:7", time.Second); err != nil || where.At != "[::1]:7" || len(where.Others) != 5 {
				t.Fatalf("reached %v: %v", where, err)
			}
		}
		if len(*tried) > 50+5 {
			t.Errorf("%d addresses were tried for 50 connections", len(*tried))
		}
	})
}

// Attempts spread over the addresses of a name, leave out those of this server, and end with the server.
func TestDialChoosesAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := []string{"127.0.0.1:7", "127.0.0.2:7", "127.0.0.3:7"}
		d, tried := slowNetwork(sixAddresses[:3], all, func(net.Conn) {})
		for range 100 {
			if _, _, err := d.Dial(t.Context(), "hub.example:7", time.Second, all[0]); err != nil {
				t.Fatal(err)
			}
		}
		if got := slices.Compact(slices.Sorted(slices.Values(*tried))); !slices.Equal(got, all[1:]) {
			t.Errorf("tried %v", got)
		}
		if _, _, err := d.Dial(t.Context(), "hub.example:7", time.Second, all...); !errors.Is(err, ErrItself) {
			t.Errorf("without another address: %v", err)
		}
		life, end := context.WithTimeout(t.Context(), time.Second)
		defer end()
		if _, _, err := d.Dial(life, "hub.example:7", time.Second); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after the end of the server: %v", err)
		}
	})
}

// A proxy has its whole timeout for the answer, whatever the lookup and the connection have taken. Each status 2xx is a success.
func TestProxyHasItsTimeout(t *testing.T) {
	f := func(takes time.Duration, status string, works bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			d, _ := slowNetwork(sixAddresses, []string{"127.0.0.3:80"}, func(c net.Conn) {
				if r, err := http.ReadRequest(bufio.NewReader(c)); err == nil && r.Host == "hub.example:7" {
					time.Sleep(takes)
					_, _ = io.WriteString(c, "HTTP/1.1 "+status+"\r\n\r\n")
					_, _ = io.Copy(io.Discard, c)
				}
			})
			p := &HTTPProxy{URL: &url.URL{Scheme: "http", Host: "proxy.example"}, Timeout: 10 * time.Second}
			c, _, err := d.ThroughProxy(t.Context(), p, "hub.example:7")
			if err == nil {
				c.Close()
			}
			if (err == nil) != works {
				t.Errorf("%s after %v: %v", status, takes, err)
			}
			time.Sleep(takes) // the proxy ends
		})
	}
	f(9*time.Second, "200 OK", true)
	f(0, "204 No Content", true)
	f(11*time.Second, "200 OK", false)
	f(0, "302 Found", false)
	f(0, "407 Proxy Authentication Required", false)
}

func TestCertificateNameChangesAfterEachMismatch(t *testing.T) {
	d := New()
	for _, want := range []string{"hub.example", "127.0.0.1", "hub.example"} {
		got := d.CertificateName("127.0.0.1:7", "hub.example")
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
		d.WrongName("127.0.0.1:7", got)
		for _, other := range []string{"hub.example:7", "127.0.0.1:8"} {
			if got := d.CertificateName(other, "hub.example"); got != "hub.example" {
				t.Errorf("%s needs %q", other, got)
			}
		}
	}
}
