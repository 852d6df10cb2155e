package cluster

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A server may keep the addresses for clients to itself. Then clients at the port for routes find no way, and those of other servers do not
// hear of it. A reload changes this.
func TestNoAdvertise(t *testing.T) {
	t.Parallel()
	for _, seats := range pairs {
		t.Run(fmt.Sprint(seats), func(t *testing.T) {
			t.Parallel()
			a := start(t, seats[0], "a", settings{cluster: "no_advertise: true"})
			b := start(t, seats[1], "b", settings{}, a)
			harness.Heard(t, connect(t, a), connect(t, b))
			if nc, err := dialRoute(a); err == nil {
				nc.Close()
				t.Errorf("a client at the port for routes is connected to %s", nc.ConnectedUrl())
			}
			if strings.Contains(fmt.Sprint(info(t, b.Server)["connect_urls"]), a.Addr) {
				t.Error("clients of the other server are told the address")
			}
			// Servers that come later are told the address.
			reload(t, a.Server, "no_advertise: true", "no_advertise: false")
			c := start(t, seats[1], "c", settings{}, a)
			harness.Poll(t, "clients of a new server are told the address", func() bool {
				return strings.Contains(fmt.Sprint(info(t, c.Server)["connect_urls"]), a.Addr)
			})
			harness.Poll(t, "a client at the port for routes finds its way", func() bool {
				nc, err := dialRoute(a)
				if err != nil {
					return false
				}
				nc.Close()
				return true
			})
		})
	}
}

// A server that is going to end tells its clients where to go. Those of other servers lose its address, and go nowhere.
func TestClientsOfLameDuck(t *testing.T) {
	t.Parallel()
	compare(t, settings{top: "lame_duck_grace_period: 2s, lame_duck_duration: 30s"}, func(t *testing.T, a, b *node) string {
		names := strings.NewReplacer(a.Addr, "A", b.Addr, "B")
		for _, n := range []*node{a, b} {
			harness.Poll(t, "clients are told both servers", func() bool {
				urls, _ := info(t, n.Server)["connect_urls"].([]any)
				return len(urls) == 2
			})
		}
		dial := func(n *node) *harness.Peer {
			p := harness.Dial(t, n.Addr)
			p.Await("INFO")
			p.Connect(`"protocol":1`)
			p.Flush()
			p.Await("INFO") // about the addresses now
			return p
		}
		near, far := dial(a), dial(b)
		b.Signal(syscall.SIGUSR2)
		var out strings.Builder
		for _, p := range []*harness.Peer{near, far} {
			var i struct {
				URLs []string `json:"connect_urls"`
				Duck bool     `json:"ldm"`
			}
			if err := json.Unmarshal([]byte(strings.TrimPrefix(p.Await("INFO"), "INFO ")), &i); err != nil {
				t.Fatal(err)
			}
			slices.Sort(i.URLs)
			fmt.Fprintln(&out, names.Replace(fmt.Sprint(i.URLs)), i.Duck)
		}
		b.Exit()
		for line := far.Next(); !harness.Ended(line); line = far.Next() {
			fmt.Fprintf(&out, "%.8s\n", line)
		}
		near.Send("PING\r\n")
		fmt.Fprintln(&out, near.Next())
		return out.String()
	})
}

// The name of a cluster can change by a reload, on one server after the other.
func TestNewName(t *testing.T) {
	t.Parallel()
	for _, seats := range pairs[1:3] {
		t.Run(fmt.Sprint(seats), func(t *testing.T) {
			t.Parallel()
			a := start(t, seats[0], "a", settings{})
			b := start(t, seats[1], "b", settings{}, a)
			harness.Heard(t, connect(t, a), connect(t, b))
			reload(t, a.Server, "name: town", "name: city")
			harness.Poll(t, "the clusters are apart", func() bool { return len(routesOf(t, a)) == 0 })
			reload(t, b.Server, "name: town", "name: city")
			harness.Heard(t, connect(t, a, nats.Name("x")), connect(t, b))
			if name := info(t, b.Server)["cluster"]; name != "city" {
				t.Errorf("the name is %v", name)
			}
		})
	}
}
