package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

const many = "accounts: [ACC]"

const manyAccounts = `
accounts {
  ACC { users: [{user: acc, password: x}] }, A { users: [{user: a, password: x}] }, B { users: [{user: b, password: x}] }
  C { users: [{user: c, password: x}] }, D { users: [{user: d, password: x}] }, SYS { users: [{user: sys, password: x}] }
}
system_account: SYS
`

// routesOf returns the routes that a server shows.
func routesOf(t *testing.T, n *node) (all []map[string]any) {
	t.Helper()
	for _, r := range harness.Page(t, n.Server, "/routez")["routes"].([]any) {
		all = append(all, r.(map[string]any))
	}
	return all
}

// exchange sends a request in each account between two servers, in both directions.
func exchange(t *testing.T, a, b *node, users ...string) {
	t.Helper()
	for _, user := range users {
		x, y := connect(t, a, as(user)), connect(t, b, as(user))
		harness.Heard(t, x, y)
		harness.Heard(t, y, x)
		x.Close()
		y.Close()
	}
}

// Servers with pools of different sizes open the larger number of routes, and one for each account that has its own. Reloads change
// both. All accounts have their messages in the end.
func TestPools(t *testing.T) {
	t.Parallel()
	for _, seats := range pairs {
		t.Run(seats[0].String()+"-"+seats[1].String(), func(t *testing.T) {
			t.Parallel()
			pool := func(n int) settings {
				return settings{cluster: fmt.Sprintf("pool_size: %d\n%s", n, many), top: manyAccounts}
			}
			a := start(t, seats[0], "a", pool(3))
			b := start(t, seats[1], "b", pool(2), a)
			c := start(t, seats[0], "c", pool(4), a)
			expect := func(want ...int) {
				t.Helper()
				for i, n := range []*node{a, b, c} {
					harness.Poll(t, fmt.Sprintf("server %d has %d routes, two of them for each single account", i, want[i]), func() bool {
						pinned, all := map[any]int{}, routesOf(t, n)
						for _, r := range all {
							pinned[r["account"]]++
						}
						return len(all) == want[i] && pinned["ACC"] == 2 && pinned["SYS"] == 2
					})
				}
			}
			expect(3+4+4, 3+4+4, 4+4+4) // two accounts have routes of their own: 2 more for each other server
			exchange(t, a, b, "acc", "a", "b")
			exchange(t, b, c, "acc", "c", "d")
			reload(t, c.Server, "pool_size: 4", "pool_size: 1")
			expect(3+3+4, 3+2+4, 3+2+4)
			exchange(t, c, a, "acc", "a", "b", "c", "d")
			reload(t, c.Server, "pool_size: 1", "pool_size: -1")
			c.Await(`Failed to reload server configuration: .*pinned accounts`)
			// Without a pool, no account has a route of its own. Those that have one elsewhere share the only one.
			reload(t, c.Server, many, "")
			harness.Poll(t, "one route to each other server", func() bool { return len(routesOf(t, c)) == 2 })
			exchange(t, a, c, "acc", "a", "sys")
			exchange(t, b, c, "acc", "b", "sys")
		})
	}
}

// One connection of a pool breaks. It is opened again, with the interest of its accounts, although the others live on.
func TestOneRouteBreaks(t *testing.T) {
	t.Parallel()
	for _, seats := range pairs {
		t.Run(seats[0].String()+"-"+seats[1].String(), func(t *testing.T) {
			t.Parallel()
			s := settings{top: manyAccounts}
			a := start(t, seats[0], "a", s)
			wire := harness.NewWire(t, a.route, false)
			b := start(t, seats[1], "b", s, &node{route: wire.Addr})
			var clients []*nats.Conn
			var subs []*nats.Subscription
			for _, user := range []string{"acc", "a", "b", "c", "d"} {
				for _, way := range [][2]*node{{a, b}, {b, a}} {
					from, to := connect(t, way[0], as(user)), connect(t, way[1], as(user))
					clients, subs = append(clients, from), append(subs, harness.Subscribe(t, to, "news", ""))
					harness.Heard(t, from, to)
				}
			}
			for keep := range 4 {
				harness.Poll(t, "all routes are there", func() bool { return len(routesOf(t, a)) == 4 && len(routesOf(t, b)) == 4 })
				opened := wire.Opened.Load()
				wire.Cut(keep)
				harness.Poll(t, "a connection is opened again", func() bool { return wire.Opened.Load() > opened })
				for i, nc := range clients {
					harness.Poll(t, "the interest is back", func() bool {
						if err := nc.Publish("news", nil); err != nil {
							t.Fatal(err)
						}
						_, err := subs[i].NextMsg(harness.Quiet)
						return err == nil
					})
				}
			}
			harness.Poll(t, "all routes are there", func() bool { return len(routesOf(t, a)) == 4 && len(routesOf(t, b)) == 4 })
			for _, r := range routesOf(t, b) {
				if r["did_solicit"] != true || r["is_configured"] != true || r["last_activity"] == nil ||
					strings.HasPrefix(r["last_activity"].(string), "0001") {
					t.Errorf("the server that dials shows %v", r)
				}
			}
			for _, r := range routesOf(t, a) {
				if r["did_solicit"] != false || r["is_configured"] != false {
					t.Errorf("the server that is dialled shows %v", r)
				}
			}
			// Each server has the other one in its list: all routes are configured at both ends.
			reload(t, a.Server, "routes: []", fmt.Sprintf("routes: [%q]", "nats://"+b.route))
			for _, n := range []*node{a, b} {
				harness.Poll(t, "all routes are configured", func() bool {
					all := routesOf(t, n)
					for _, r := range all {
						if r["did_solicit"] != true || r["is_configured"] != true {
							return false
						}
					}
					return len(all) == 4
				})
			}
		})
	}
}

// Bytes of a route may arrive in pieces of any size.
func TestPieces(t *testing.T) {
	t.Parallel()
	for _, seats := range pairs[1:] {
		t.Run(seats[0].String()+"-"+seats[1].String(), func(t *testing.T) {
			t.Parallel()
			a := start(t, seats[0], "a", settings{})
			b := start(t, seats[1], "b", settings{}, &node{route: harness.NewWire(t, a.route, true).Addr})
			for i, way := range [][2]*node{{a, b}, {b, a}} {
				near, far := connect(t, way[0]), connect(t, way[1])
				sub, group := harness.Subscribe(t, far, "s.*", ""), harness.Subscribe(t, far, "s.>", fmt.Sprint("group", i))
				harness.Heard(t, near, far)
				for i := range 300 {
					m := &nats.Msg{Subject: fmt.Sprint("s.", i%3), Data: []byte(strings.Repeat("x", i))}
					if i%2 == 0 {
						m.Header = nats.Header{"K": {"v"}}
					}
					if i%5 == 0 {
						m.Reply = "back"
					}
					if err := near.PublishMsg(m); err != nil {
						t.Fatal(err)
					}
				}
				if err := near.Publish("s.x", []byte("end")); err != nil {
					t.Fatal(err)
				}
				one, other := harness.Take(t, sub), harness.Take(t, group)
				if len(one) != 300 || fmt.Sprint(one) != fmt.Sprint(other) {
					t.Errorf("%d and %d messages", len(one), len(other))
				}
			}
		})
	}
}

// Compression makes the bytes of repetitive messages fewer, for all kinds of routes.
func TestCompressedBytes(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]string{"pool": "pool_size: 3", "account": many, "one": "pool_size: -1"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for _, seats := range pairs[1:3] {
				var bytes [2]int64
				for i, mode := range []string{"off", "s2_fast"} {
					s := settings{cluster: "compression: " + mode + "\n" + s, top: manyAccounts}
					a := start(t, seats[0], "a", s)
					wire := harness.NewWire(t, a.route, false)
					b := start(t, seats[1], "b", s, &node{route: wire.Addr})
					x, y := connect(t, a, as("acc")), connect(t, b, as("acc"))
					sub := harness.Subscribe(t, y, "large", "")
					harness.Heard(t, x, y)
					text := strings.Repeat("compresses well ", 30_000)
					for _, data := range []string{text, text, "end"} {
						if err := x.Publish("large", []byte(data)); err != nil {
							t.Fatal(err)
						}
					}
					if got := harness.Take(t, sub); len(got) != 2 || got[0] != got[1] {
						t.Errorf("%v %s: %v", seats, mode, got)
					}
					bytes[i] = wire.Bytes.Load()
					a.Stop()
					b.Stop()
				}
				if bytes[1]*3 > bytes[0] {
					t.Errorf("%v: %d bytes with compression, %d without", seats, bytes[1], bytes[0])
				}
			}
		})
	}
}
