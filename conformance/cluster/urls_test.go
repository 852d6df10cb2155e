package cluster

import (
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

func dialRoute(n *node) (*nats.Conn, error) {
	return nats.Connect("nats://"+n.route, nats.Timeout(harness.Patience), nats.DontRandomize())
}

// Clients hear of other servers when they come and go, unless they speak the first version of the protocol. An address that two
// servers have is told once, and stays until both are gone.
func TestClientURLs(t *testing.T) {
	t.Parallel()
	const shared = "client_advertise: \"127.0.0.1:1\""
	compare(t, settings{}, func(t *testing.T, a, b *node) string {
		dial := func(protocol int) *harness.Peer {
			c, err := net.Dial("tcp", a.Addr)
			if err != nil {
				t.Fatal(err)
			}
			p := harness.NewPeer(t, c)
			p.Next()
			p.Connect(fmt.Sprintf(`"protocol":%d`, protocol))
			p.Send("PING\r\n")
			if line := p.Next(); line != "PONG" {
				t.Fatalf("%s instead of PONG", line)
			}
			return p
		}
		harness.Poll(t, "the other server is known", func() bool {
			urls, _ := info(t, a.Server)["connect_urls"].([]any)
			return len(urls) == 2
		})
		old, p := dial(0), dial(1)
		names := strings.NewReplacer(a.Addr, "A", b.Addr, "B", "127.0.0.1:1", "shared")
		next := func() string {
			line := p.Next()
			var i struct {
				URLs []string `json:"connect_urls"`
			}
			if err := json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &i); err != nil {
				t.Fatalf("%q: %v", line, err)
			}
			for k, u := range i.URLs {
				i.URLs[k] = names.Replace(u)
			}
			slices.Sort(i.URLs)
			return fmt.Sprintln(i.URLs)
		}
		out := next()
		c := start(t, b.Seat, "c", settings{top: shared}, a)
		out += next()
		d := start(t, a.Seat, "d", settings{top: shared}, a)
		harness.Poll(t, "four servers", func() bool { return harness.Page(t, a.Server, "/varz")["remotes"] == 3.0 })
		c.Stop()
		harness.Poll(t, "three servers", func() bool { return harness.Page(t, a.Server, "/varz")["remotes"] == 2.0 })
		d.Stop()
		out += next() // the address has changed nothing before
		old.Send("PING\r\n")
		return out + old.Next()
	})
}
