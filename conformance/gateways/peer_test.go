package gateways

import (
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// A stranger at the port for other clusters is refused, whatever it says first, and the server works on.
func TestStrangers(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		n := start(t, seat, "A", "a", settings{})
		var out strings.Builder
		for _, first := range []string{
			"", "SUB foo 1\r\n", "PUB foo 0\r\n\r\n", "RS+ $G foo\r\n", "RMSG $G foo 0\r\n\r\n", "INFO {\"gateway\":\"B\"}\r\n", "CONNECT {}\r\n",
			"CONNECT {\r\n",
			"garbage that is no verb\r\n", strings.Repeat("x", 100_000),
		} {
			c, err := net.Dial("tcp", n.gateway)
			if err != nil {
				t.Fatal(err)
			}
			p := harness.NewPeer(t, c)
			if line := p.Next(); !strings.HasPrefix(line, "INFO {") {
				t.Fatalf("%v begins with %q", seat, line)
			}
			_, _ = io.WriteString(p, first) // the server may close before it has read all
			rest, _ := io.ReadAll(p.In)
			refused := regexp.MustCompile(`-ERR '[^']*`).Find(rest)
			if strings.HasPrefix(first, "x") || strings.HasPrefix(first, "g") { // the text repeats some of the garbage
				refused = nil
			}
			fmt.Fprintf(&out, "%.20q %s\n", first, refused)
		}
		nc := connect(t, n)
		harness.Heard(t, nc, nc)
		return out.String()
	})
}

// A server before 2.9 does not tell all of its interest. It is refused, with the reason.
func TestOldClusterIsRefused(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	start(t, harness.Peregrine, "A", "a", settings{}, &node{cluster: "OLD", gateway: ln.Addr().String()})
	c, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	old := harness.NewPeer(t, c)
	old.Send(`INFO {"server_id":"OLD1","server_name":"old","version":"2.8.4","proto":1,"gateway":"OLD","gateway_nrp":true}` + "\r\n")
	if line := old.Next(); !strings.HasPrefix(line, "-ERR") || !strings.Contains(line, "upgrade it to nats-server 2.9") {
		t.Fatalf("the answer is %q", line)
	}
}
