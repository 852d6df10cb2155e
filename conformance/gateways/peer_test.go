package gateways

import (
	"encoding/base64"
	"encoding/json"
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

// A server before 2.9 does not tell all of its interest. It gets each message until it answers that it does not want the
// subject, or the account.
func TestOldCluster(t *testing.T) {
	t.Parallel()
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		n := start(t, seat, "A", "a", settings{}, &node{cluster: "OLD", gateway: ln.Addr().String()})
		c, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		old := harness.NewPeer(t, c)
		info, _ := json.Marshal(map[string]any{
			"server_id": "OLD1", "server_name": "old", "version": "2.8.4", "proto": 1, "headers": true, "max_payload": 1 << 20,
			"gateway": "OLD", "gateway_urls": []string{ln.Addr().String()}, "gateway_url": ln.Addr().String(), "gateway_nrp": true,
		})
		old.Send("INFO %s\r\n", info)
		for _, want := range []string{"CONNECT", "INFO"} {
			if line := old.Next(); !strings.HasPrefix(line, want) {
				t.Fatalf("%v sends %q, not %s", seat, line, want)
			}
		}
		harness.Poll(t, "the link is ready", func() bool { out, _ := linked(t, n); return len(out) == 1 })
		nc := connect(t, n)
		var out strings.Builder
		// next returns the next line that is no event of the server.
		next := func() string {
			for {
				if line := old.Next(); !strings.HasPrefix(line, "RMSG $SYS") {
					return line
				}
			}
		}
		publish := func(subjects ...string) {
			t.Helper()
			for _, s := range append(subjects, "end") {
				if err := nc.Publish(s, []byte(s)); err != nil {
					t.Fatal(err)
				}
			}
			for {
				line := next()
				fmt.Fprintln(&out, line)
				if strings.HasSuffix(line, "end") || !strings.HasPrefix(line, "RMSG") {
					break
				}
			}
		}
		// tell sends a line, and waits until the server has handled it.
		tell := func(format string, args ...any) {
			t.Helper()
			old.Send(format+"PING\r\n", args...)
			if line := next(); line != "PONG" {
				t.Fatalf("%v answers %q", seat, line)
			}
		}
		publish("a", "b.c", "b.d")
		tell("RS- $G a\r\nRS- $G b.c\r\nRS- $G b.d\r\n")
		publish("a", "b.c", "b.d")
		tell("RS+ $G b.*\r\n")
		publish("a", "b.c", "b.d")
		// From now on, the old server tells all of its interest.
		command := func(n int) string {
			return fmt.Sprintf("INFO {\"gateway\":\"OLD\",\"gateway_cmd\":%d,\"gateway_cmd_payload\":%q}\r\n", n,
				base64.StdEncoding.EncodeToString([]byte("$G")))
		}
		tell("%s", command(2)+"RS+ $G x.*\r\nRS+ $G end\r\n"+command(3))
		publish("a", "b.c", "x.y")
		return out.String()
	})
}
