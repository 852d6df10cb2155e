package cluster

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// The handshakes of all modes of compression end as those of two reference servers do.
func TestCompression(t *testing.T) {
	t.Parallel()
	for _, modes := range [][2]string{{"off", "s2_fast"}, {"accept", "accept"}, {"accept", "s2_auto"}, {"s2_better", "accept"},
		{"s2_auto", "s2_best"}} {
		near, far := modes[0], modes[1]
		t.Run(near+"-"+far, func(t *testing.T) {
			t.Parallel()
			outcome := ""
			for _, seats := range pairs {
				a := start(t, seats[0], "a", settings{cluster: "compression: " + near})
				b := start(t, seats[1], "b", settings{cluster: "compression: " + far}, a)
				harness.Poll(t, "all routes are there", func() bool { return len(routesOf(t, a)) == 4 && len(routesOf(t, b)) == 4 })
				x, y := connect(t, a), connect(t, b)
				sub := harness.Subscribe(t, y, "large", "")
				harness.Heard(t, x, y)
				text := strings.Repeat("compresses well ", 20_000)
				for _, data := range []string{text, text, "end"} {
					if err := x.Publish("large", []byte(data)); err != nil {
						t.Fatal(err)
					}
				}
				if got := harness.Take(t, sub); len(got) != 2 ||
					!strings.Contains(got[1], fmt.Sprintf("%d bytes, %x", len(text), crc32.ChecksumIEEE([]byte(text)))) {
					t.Errorf("%v: %v", seats, got)
				}
				got := fmt.Sprint(modesOf(t, a, near), modesOf(t, b, far))
				if outcome == "" {
					outcome = got
				}
				if got != outcome {
					t.Errorf("%v: %s, two reference servers have %s", seats, got, outcome)
				}
				a.Stop()
				b.Stop()
			}
		})
	}
}

// modesOf returns the modes of compression of a server's routes. Those of s2_auto depend on the round trip time.
func modesOf(t *testing.T, n *node, configured string) []string {
	var all []string
	for _, r := range harness.Page(t, n.Server, "/routez")["routes"].([]any) {
		mode := fmt.Sprint(r.(map[string]any)["compression"])
		if configured == "s2_auto" && strings.HasPrefix(mode, "s2_") {
			mode = "some level"
		}
		all = append(all, mode)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// When subscriptions to a few subjects come and go on many connections, the other server knows in the end which
// ones are left.
func TestInterestConverges(t *testing.T) {
	t.Parallel()
	seed := harness.Seed(t)
	a := start(t, harness.Peregrine, "a", settings{})
	b := start(t, harness.Peregrine, "b", settings{}, a)
	harness.Heard(t, connect(t, b), connect(t, a))
	var group sync.WaitGroup
	subjects := []string{"s.0", "s.1", "s.2", "s.*", "s.3"}
	left := make([]atomic.Int32, len(subjects))
	for i := range 16 {
		nc := connect(t, a)
		group.Go(func() {
			rng := rand.New(rand.NewPCG(seed, uint64(i)))
			subs := make([]*nats.Subscription, len(subjects))
			for range 300 {
				n := rng.IntN(len(subjects))
				if subs[n] != nil {
					_ = subs[n].Unsubscribe()
					subs[n] = nil
				} else {
					subs[n], _ = nc.SubscribeSync(subjects[n])
				}
				if rng.IntN(20) == 0 {
					_ = nc.Flush()
				}
			}
			for n, sub := range subs {
				if sub != nil && (n > 2 || i > 0) {
					_ = sub.Unsubscribe()
				} else if sub != nil {
					left[n].Add(1)
				}
			}
			_ = nc.Flush()
		})
	}
	group.Wait()
	var want []string
	for n := range left {
		if left[n].Load() > 0 {
			want = append(want, subjects[n])
		}
	}
	var got []string
	harness.Poll(t, fmt.Sprintf("the interest %v is known", want), func() bool {
		got = nil
		for _, r := range harness.Page(t, b.Server, "/routez?subs=1")["routes"].([]any) {
			list, _ := r.(map[string]any)["subscriptions_list"].([]any)
			for _, subject := range list {
				if s := subject.(string); strings.HasPrefix(s, "s.") {
					got = append(got, s)
				}
			}
		}
		slices.Sort(got)
		return slices.Equal(got, want)
	})
}

// A cluster of three changes its servers one by one, from one kind to the other, while clients publish and
// request. Clients only see that they connect again.
func TestRollingChange(t *testing.T) {
	t.Parallel()
	for _, seats := range [][2]harness.Seat{{harness.Reference, harness.Peregrine}, {harness.Peregrine, harness.Reference}} {
		t.Run(seats[0].String()+"-to-"+seats[1].String(), func(t *testing.T) {
			t.Parallel()
			nodes := []*node{start(t, seats[0], "a", settings{})}
			nodes = append(nodes, start(t, seats[0], "b", settings{}, nodes[0]), start(t, seats[0], "c", settings{}, nodes[0]))
			options := []nats.Option{nats.MaxReconnects(-1), nats.ReconnectWait(10 * time.Millisecond), nats.ReconnectJitter(0, 0)}
			responder, asker := connect(t, nodes[1], options...), connect(t, nodes[2], options...)
			if _, err := responder.Subscribe("echo", func(m *nats.Msg) { _ = m.Respond(m.Data) }); err != nil {
				t.Fatal(err)
			}
			harness.Heard(t, asker, responder)
			for i, old := range nodes {
				next := start(t, seats[1], fmt.Sprintf("new%d", i), settings{}, nodes[(i+1)%3], nodes[(i+2)%3])
				harness.Heard(t, connect(t, next), responder)
				old.Stop()
				nodes[i] = next
				harness.Poll(t, "the clients have connected again", func() bool {
					_, err := asker.Request("echo", nil, time.Second)
					return err == nil
				})
				failed := 0 // answers can get lost while the servers choose among their routes
				for range 200 {
					if m, err := asker.Request("echo", []byte("x"), 10*time.Second); err != nil || string(m.Data) != "x" {
						failed++
					}
				}
				if failed > 5 {
					t.Errorf("%d of 200 requests failed after server %d had changed", failed, i)
				}
			}
			harness.Poll(t, "all servers are connected", func() bool {
				for _, n := range nodes {
					if remotes := harness.Page(t, n.Server, "/varz")["remotes"]; remotes != 2.0 {
						return false
					}
				}
				return true
			})
		})
	}
}

// Peers that break the rules of the handshake, or of any verb, lose their connection and harm nobody.
func TestHostilePeers(t *testing.T) {
	t.Parallel()
	n := start(t, harness.Peregrine, "a", settings{})
	const connect1 = `CONNECT {"name":"NX","cluster":"town"}` + "\r\n"
	const info = `INFO {"server_id":"NX","server_name":"x","cluster":"town","port":1}` + "\r\n"
	valid := connect1 + info +
		"RS+ $G foo.*\r\nRS+ $G foo q 2\r\nRMSG $G foo r 2\r\nhi\r\nHMSG $G foo | q 12 14\r\nNATS/1.0\r\n\r\nhi\r\nRS- $G foo q\r\nPING\r\n"
	send := func(text string) {
		c, err := net.DialTimeout("tcp", n.route, harness.Patience)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_, _ = c.Write([]byte(text))
	}
	for cut := range valid {
		send(valid[:cut])
	}
	for _, text := range []string{
		info, "RS+ $G foo\r\n", "RMSG $G foo 0\r\n\r\n", "GET / HTTP/1.1\r\n\r\n", strings.Repeat("a", 100_000), `CONNECT {"lang":"go"}` + "\r\n",
		`CONNECT {"gateway":"x"}` + "\r\n", "CONNECT {\r\n", connect1 + "INFO {\r\n", connect1 + info + "RMSG $G foo 999999999\r\nabc",
		connect1 + info + "HMSG $G foo 9 5\r\n",
		connect1 + info + "RS+ $G " + strings.Repeat("a.", 40_000) + "a\r\n", connect1 + info + "RMSG nobody foo 2\r\nhi\r\nRS+ nobody foo\r\n",
		connect1 + strings.Replace(info, "NX", "", 1),
		connect1 + strings.Replace(info, `"port"`, `"route_pool_idx":99,"route_pool_size":3,"port"`, 1),
	} {
		send(text)
	}
	nc := connect(t, n)
	harness.Poll(t, "no route and no interest is left", func() bool { // the server may still have to accept some of the peers
		_, err := nc.Request("foo", nil, time.Second)
		return err == nats.ErrNoResponders && harness.Page(t, n.Server, "/routez")["num_routes"].(float64) == 0
	})
	if code := n.Stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

// A server that stops reading slows its publishers down, and is disconnected. The memory for it has a bound.
func TestPeerStopsReading(t *testing.T) {
	t.Parallel()
	// The link ends after two deadlines, because the socket still takes some bytes at the first one.
	n := start(t, harness.Peregrine, "a", settings{cluster: `write_deadline: "1s"`})
	c, err := net.DialTimeout("tcp", n.route, harness.Patience)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Write([]byte(`CONNECT {"name":"NX","cluster":"town"}` + "\r\n" +
		`INFO {"server_id":"NX","server_name":"x","cluster":"town","port":1}` + "\r\nRS+ $G flood\r\n")); err != nil {
		t.Fatal(err)
	}
	nc := connect(t, n)
	harness.Poll(t, "the route is there", func() bool { return harness.Page(t, n.Server, "/routez")["num_routes"] == 1.0 })
	other := harness.Subscribe(t, nc, "flood", "")
	data := make([]byte, 64<<10)
	most := 0.0
	for i := range 4000 { // 250 MB
		if err := nc.Publish("flood", data); err != nil {
			t.Fatal(err)
		}
		if i%200 == 0 {
			harness.Flush(t, nc)
			most = max(most, harness.Page(t, n.Server, "/varz")["peregrine"].(map[string]any)["outbound_bytes"].(float64))
		}
	}
	harness.Flush(t, nc)
	n.Await(`Router connection closed: Slow Consumer \(Write Deadline\)`)
	if most > 160<<20 {
		t.Errorf("%.0f bytes waited for the route", most)
	}
	for i := range 4000 {
		if _, err := other.NextMsg(harness.Patience); err != nil {
			t.Fatalf("message %d: %v", i, err)
		}
	}
}
