package cluster

import (
	"bufio"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// Much interest is told again after all routes have broken, and the end of it as well.
func TestMuchInterest(t *testing.T) {
	t.Parallel()
	const n = 100_000
	a := start(t, harness.Peregrine, "a", settings{})
	wire := harness.NewWire(t, a.route, false)
	b := start(t, harness.Peregrine, "b", settings{}, &node{route: wire.Addr})
	raw := harness.Dial(t, a.Addr)
	raw.Await("INFO")
	out := bufio.NewWriter(raw)
	_, _ = out.WriteString(harness.ConnectLine())
	for i := range n {
		fmt.Fprintf(out, "SUB many.%d %d\r\n", i, i)
	}
	_, _ = out.WriteString("PING\r\n")
	if err := out.Flush(); err != nil {
		t.Fatal(err)
	}
	raw.Await("PONG")
	known := func(want float64) {
		t.Helper()
		harness.Poll(t, fmt.Sprint(want, " subscriptions are known"), func() bool {
			all := 0.0
			for _, r := range routesOf(t, b) {
				all += r["subscriptions"].(float64)
			}
			return all >= want && all < want+100 // servers have some of their own
		})
	}
	known(n)
	opened := wire.Opened.Load()
	wire.Cut(0)
	harness.Poll(t, "a route is opened again", func() bool { return wire.Opened.Load() > opened })
	known(n)
	raw.Close()
	known(0)
}

// A server ends without a warning and comes back, several times. Each time, messages go to the clients there again, each once and in order.
func TestServerReturns(t *testing.T) {
	t.Parallel()
	for _, seats := range pairs[1:3] {
		t.Run(fmt.Sprint(seats), func(t *testing.T) {
			t.Parallel()
			a := start(t, seats[0], "a", settings{})
			x := connect(t, a)
			for range 3 {
				b := start(t, seats[1], "b", settings{}, a)
				y := connect(t, b, nats.NoReconnect())
				sub, back := harness.Subscribe(t, y, "news", ""), harness.Subscribe(t, x, "back", "")
				harness.Heard(t, x, y)
				harness.Heard(t, y, x)
				for i := range 500 {
					for nc, subject := range map[*nats.Conn]string{x: "news", y: "back"} {
						if err := nc.Publish(subject, fmt.Append(nil, i)); err != nil {
							t.Fatal(err)
						}
					}
				}
				for _, nc := range []*nats.Conn{x, y} {
					for _, subject := range []string{"news", "back"} {
						if (nc == x) == (subject == "news") {
							if err := nc.Publish(subject, []byte("end")); err != nil {
								t.Fatal(err)
							}
						}
					}
				}
				for _, sub := range []*nats.Subscription{sub, back} {
					for i, text := range harness.Take(t, sub) {
						if !strings.HasSuffix(text, fmt.Sprint(" ", i)) {
							t.Fatalf("%q is message %d", text, i)
						}
					}
				}
				if err := back.Unsubscribe(); err != nil {
					t.Fatal(err)
				}
				b.Kill()
				harness.Poll(t, "the server has left", func() bool { return len(routesOf(t, a)) == 0 })
			}
		})
	}
}

// A server chooses the level of compression by the round trip time, and changes it when that changes. The routes stay.
func TestCompressionFollowsDelay(t *testing.T) {
	t.Parallel()
	for _, seats := range pairs[1:] {
		t.Run(fmt.Sprint(seats), func(t *testing.T) {
			t.Parallel()
			s := settings{
				cluster: "ping_interval: \"1s\", ping_max: 100\n  compression { mode: s2_auto, rtt_thresholds: [\"100ms\", \"200ms\", \"300ms\"] }",
			}
			a := start(t, seats[0], "a", s)
			wire := harness.NewWire(t, a.route, false)
			b := start(t, seats[1], "b", s, &node{route: wire.Addr})
			x, y := connect(t, a), connect(t, b)
			sub := harness.Subscribe(t, y, "news", "")
			harness.Heard(t, x, y)
			harness.Poll(t, "all routes are there", func() bool { return len(routesOf(t, b)) == 4 })
			ids := func() string {
				var all []string
				for _, r := range routesOf(t, b) {
					all = append(all, fmt.Sprint(r["rid"]))
				}
				slices.Sort(all)
				return fmt.Sprint(all)
			}
			before := ids()
			for mode, delay := range map[string]time.Duration{"s2_best": 200 * time.Millisecond, "s2_uncompressed": 0} {
				wire.Delay.Store(int64(delay))
				for _, n := range []*node{a, b} {
					harness.Poll(t, "all routes have the mode "+mode, func() bool { return fmt.Sprint(modesOf(t, n, "")) == "["+mode+"]" })
				}
				text := strings.Repeat(mode, 1000)
				for _, data := range []string{text, "end"} {
					if err := x.Publish("news", []byte(data)); err != nil {
						t.Fatal(err)
					}
				}
				if got := harness.Take(t, sub); len(got) != 1 || !strings.Contains(got[0], fmt.Sprint(len(text), " bytes")) {
					t.Errorf("%s: %q", mode, got)
				}
			}
			if after := ids(); after != before {
				t.Errorf("the routes %s became %s", before, after)
			}
		})
	}
}
