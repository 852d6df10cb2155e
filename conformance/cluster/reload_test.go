package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// The login of routes, their list, their compression and their permissions follow a reload.
func TestReloads(t *testing.T) {
	t.Parallel()
	const top = "accounts { A { users: [{user: exp, password: x}] } }"
	s := settings{cluster: "authorization { user: u, password: old }\n  compression: off\n  permissions { export: { deny: \"no.>\" } }",
		top: top}
	compare(t, s, func(t *testing.T, a, b *node) string {
		// compare has given no password, so both servers are apart.
		b.Await(`Authorization Violation`)
		var out strings.Builder
		// nats-server may not dial again if the password comes while it is being refused.
		b.Stop()
		b = start(t, b.Seat, "b", s)
		reload(t, b.Server, "routes: []", fmt.Sprintf("routes: [%q]", "nats://u:old@"+a.route))
		x, y := connect(t, a, as("exp")), connect(t, b, as("exp"))
		harness.Heard(t, x, y)
		ids := func() string {
			var all []string
			for _, r := range routesOf(t, b) {
				all = append(all, fmt.Sprint(r["rid"]))
			}
			slices.Sort(all)
			return fmt.Sprint(all)
		}
		harness.Poll(t, "all routes are there", func() bool { return len(routesOf(t, b)) == 4 })

		before := ids()
		reload(t, a.Server, "password: old", "timeout: 7, password: old")
		fmt.Fprintln(&out, "after a change of the time limit, all routes are the same:", before == ids())
		reload(t, a.Server, "password: old", "password: new")
		harness.Poll(t, "the routes have ended", func() bool { return len(routesOf(t, a)) == 0 })
		reload(t, b.Server, "u:old@", "u:new@")
		harness.Heard(t, x, y)
		harness.Poll(t, "all routes are there", func() bool { return len(routesOf(t, b)) == 4 })

		// Levels of compression change in place. Compression itself begins and ends with new routes.
		for _, mode := range []string{"s2_fast", "s2_better", "s2_best", "off"} {
			before := ids()
			for _, n := range []*node{a, b} {
				old := strings.Fields(fileOf(t, n)[strings.Index(fileOf(t, n), "compression: "):])[1]
				reload(t, n.Server, "compression: "+old, "compression: "+mode)
			}
			harness.Poll(t, "the servers agree on "+mode, func() bool {
				m, n := modesOf(t, a, ""), modesOf(t, b, "")
				return len(routesOf(t, a)) == 4 && len(routesOf(t, b)) == 4 && fmt.Sprint(m, n) == fmt.Sprintf("[%s] [%[1]s]", mode)
			})
			harness.Heard(t, x, y)
			harness.Heard(t, y, x)
			fmt.Fprintln(&out, mode, "with the same routes:", before == ids())
		}

		// The interest of b in these subjects does not reach a.
		for _, subject := range []string{"no.a", "yes.a"} {
			if _, err := y.Subscribe(subject, func(m *nats.Msg) { _ = m.Respond(nil) }); err != nil {
				t.Fatal(err)
			}
		}
		harness.Heard(t, x, y)
		ask := func(subject string) (err error) {
			harness.Poll(t, "an answer", func() bool {
				_, err = x.Request(subject, nil, time.Second)
				return err != nats.ErrTimeout // it may be late, or lost during a change
			})
			return err
		}
		fmt.Fprintln(&out, ask("no.a"), ask("yes.a"))
		reload(t, a.Server, `deny: "no.>"`, `deny: "yes.>"`)
		reload(t, b.Server, `deny: "no.>"`, `deny: "yes.>"`)
		harness.Poll(t, "the permissions have changed", func() bool { return ask("no.a") == nil && ask("yes.a") == nats.ErrNoResponders })
		reload(t, a.Server, `deny: "yes.>"`, `deny: []`)
		reload(t, b.Server, `deny: "yes.>"`, `deny: []`)
		harness.Poll(t, "everything is permitted", func() bool { return ask("no.a") == nil && ask("yes.a") == nil })

		// Users change, the interest of other servers stays.
		reload(t, a.Server, "user: exp", "user: other, password: x}, {user: exp")
		fmt.Fprintln(&out, ask("no.a"))

		reload(t, b.Server, fmt.Sprintf("%q", "nats://u:new@"+a.route), "")
		b.Stop()
		harness.Poll(t, "the other server is gone", func() bool { return len(routesOf(t, a)) == 0 })
		again := start(t, b.Seat, "b", settings{cluster: "authorization { user: u, password: new }", top: top})
		fmt.Fprintln(&out, len(routesOf(t, again)), len(routesOf(t, a)))
		reload(t, again.Server, "routes: []", fmt.Sprintf("routes: [%q]", "nats://u:new@"+a.route))
		harness.Heard(t, connect(t, again, as("exp")), x)
		return out.String()
	})
}

// An account gets a route of its own, and loses it, on one server after the other. Its messages cross in the end, each once.
func TestAccountMoves(t *testing.T) {
	t.Parallel()
	for _, seats := range pairs {
		t.Run(seats[0].String()+"-"+seats[1].String(), func(t *testing.T) {
			t.Parallel()
			s := settings{cluster: "accounts: [D]", top: manyAccounts}
			a := start(t, seats[0], "a", s)
			b := start(t, seats[1], "b", s, a)
			x, y := connect(t, a, as("acc")), connect(t, b, as("acc"))
			for i := range 1000 {
				harness.Subscribe(t, y, fmt.Sprint("other.", i), "")
			}
			sub := harness.Subscribe(t, y, "news", "")
			harness.Heard(t, x, y)
			for _, change := range [][2]string{{"[D]", "[D, ACC]"}, {"[D, ACC]", "[D]"}} {
				reload(t, a.Server, change[0], change[1])
				reload(t, b.Server, change[0], change[1])
				want := 5 + strings.Count(change[1], "ACC")
				for _, n := range []*node{a, b} {
					harness.Poll(t, "all routes are there", func() bool { return len(routesOf(t, n)) == want })
				}
				harness.Poll(t, "messages cross", func() bool {
					if err := x.Publish("news", []byte("probe")); err != nil {
						t.Fatal(err)
					}
					_, err := sub.NextMsg(harness.Quiet)
					return err == nil
				})
				for i := range 100 {
					if err := x.Publish("news", fmt.Append(nil, i)); err != nil {
						t.Fatal(err)
					}
				}
				if err := x.Publish("news", []byte("end")); err != nil {
					t.Fatal(err)
				}
				got := slices.DeleteFunc(harness.Take(t, sub), func(s string) bool { return strings.HasSuffix(s, "probe") })
				if len(got) != 100 || !slices.IsSortedFunc(got, func(a, b string) int { return len(a) - len(b) }) {
					t.Errorf("%d messages: %q", len(got), got)
				}
			}
		})
	}
}
