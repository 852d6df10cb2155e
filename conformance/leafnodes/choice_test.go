package leafnodes

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// A queue group has members everywhere: those near the publisher come first, and when they leave, the next ones. Plain subscribers have
// each message once, and so has each other group.
func TestOrderOfChoice(t *testing.T) {
	t.Parallel()
	const messages = 100 // one of four random members gets none in fewer than one of 10^12 runs
	compareMixes(t, func(t *testing.T, seat mix) string {
		// low ─▶ mid ─▶ hub ═ far ◀─ end
		hub := open(t, seat(0), "hub", plan{cluster: "H", gateway: true})
		far := open(t, seat(1), "far", plan{cluster: "F", gateway: true, to: []*site{hub}})
		mid := open(t, seat(2), "mid", plan{cluster: "M", hubs: []string{hub.remote("")}})
		low := open(t, seat(3), "low", plan{cluster: "L", hubs: []string{mid.remote("")}})
		end := open(t, seat(4), "end", plan{cluster: "E", hubs: []string{far.remote("")}})
		sites := []*site{low, mid, hub, far, end}
		clients := clientsAt(t, sites)
		settled(t, clients)
		out := ""
		for from := range sites {
			work := "work." + sites[from].name
			var members, rest []*nats.Subscription
			for _, nc := range clients {
				members = append(members, harness.Subscribe(t, nc, work, "group"))
				rest = append(rest, harness.Subscribe(t, nc, work, ""))
			}
			rest = append(rest, harness.Subscribe(t, clients[(from+3)%5], work, "other"))
			for _, nc := range clients {
				harness.Heard(t, clients[from], nc)
			}
			for range clients {
				got := received(t, clients[from], work, messages, messages*7, slices.Concat(members, rest))
				for i, n := range got[5:] {
					if n != messages {
						t.Errorf("from %s: receiver %d has %d messages", sites[from].name, i, n)
					}
				}
				first := slices.IndexFunc(got[:5], func(n int) bool { return n > 0 })
				out += fmt.Sprint("from ", sites[from].name, " to ", sites[first].name)
				if got[first] < messages { // members that are equally far away share
					out += " and others"
				}
				out += "\n"
				if err := members[first].Unsubscribe(); err != nil {
					t.Fatal(err)
				}
				harness.Forgotten(t, clients[from], clients[first])
				members[first] = harness.Subscribe(t, clients[first], "nothing", "")
				if slices.IndexFunc(members, func(sub *nats.Subscription) bool { return sub.Subject == work }) < 0 {
					break
				}
			}
		}
		return out
	})
}

// Members behind two leaf nodes of one cluster get their share from each server of the hub, whichever servers they are connected to.
func TestMembersOfOneCluster(t *testing.T) {
	t.Parallel()
	compareMixes(t, func(t *testing.T, seat mix) string {
		a := open(t, seat(0), "a", plan{cluster: "H"})
		b := open(t, seat(1), "b", plan{cluster: "H", to: []*site{a}})
		c := open(t, seat(2), "c", plan{cluster: "H", to: []*site{a}})
		for _, hubs := range [][2]*site{{a, b}, {c, c}} {
			x := open(t, seat(3), "x", plan{cluster: "L", hubs: []string{hubs[0].remote(", ignore_discovered_servers: true")}})
			y := open(t, seat(4), "y", plan{cluster: "L", to: []*site{x}, hubs: []string{hubs[1].remote(", ignore_discovered_servers: true")}})
			clients := clientsAt(t, []*site{a, b, c, x, y})
			settled(t, clients)
			subs := []*nats.Subscription{harness.Subscribe(t, clients[3], "work", "group"), harness.Subscribe(t, clients[4], "work", "group")}
			settled(t, clients)
			for i, from := range clients[:3] {
				if got := received(t, from, "work", 400, 400, subs); got[0] < 40 || got[1] < 40 {
					t.Errorf("from hub %d: %v", i, got)
				}
			}
			x.Stop()
			y.Stop()
		}
		return ""
	})
}

// An account is a leaf node of two accounts of one hub. Its requests reach the members of both according to their number, and none is lost
// while members leave.
func TestTwoAccountsOfOneHub(t *testing.T) {
	t.Parallel()
	compareMixes(t, func(t *testing.T, seat mix) string {
		hub := open(t, seat(0), "hub", plan{top: "accounts { A { users: [{user: a, password: x}] }, B { users: [{user: b, password: x}] } }"})
		leaf := open(t, seat(1), "leaf", plan{hubs: []string{hub.remote("a:x@"), hub.remote("b:x@")}})
		at := harness.Connect(t, leaf.Server)
		a, b := harness.Connect(t, hub.Server, nats.UserInfo("a", "x")), harness.Connect(t, hub.Server, nats.UserInfo("b", "x"))
		for _, members := range [][2]int{{1, 1}, {1, 9}} {
			work := fmt.Sprint("work.", members[1])
			var subs []*nats.Subscription
			for i, nc := range []*nats.Conn{a, b} {
				for range members[i] {
					subs = append(subs, harness.Subscribe(t, nc, work, "group"))
				}
			}
			harness.Heard(t, at, a)
			harness.Heard(t, at, b)
			got, n := received(t, at, work, 2000, 2000, subs), 2000*members[0]/(members[0]+members[1])
			if got[0] < n*7/10 || got[0] > n*13/10 {
				t.Errorf("%v members: %v", members, got)
			}
		}
		// Messages of one account reach the other one if somebody between them wants them, and do not come back.
		subs := []*nats.Subscription{harness.Subscribe(t, a, "news", ""), harness.Subscribe(t, b, "news", ""),
			harness.Subscribe(t, at, "news", "")}
		settled(t, []*nats.Conn{at, a})
		settled(t, []*nats.Conn{at, b})
		out := fmt.Sprintln(received(t, at, "news", 10, 30, subs), received(t, a, "news", 10, 30, subs), received(t, b, "news", 10, 30, subs))
		answer := func(m *nats.Msg) { _ = m.Respond(nil) }
		if _, err := a.QueueSubscribe("ask", "group", answer); err != nil {
			t.Fatal(err)
		}
		leaves, err := b.QueueSubscribe("ask", "group", answer)
		if err != nil {
			t.Fatal(err)
		}
		harness.Heard(t, at, a)
		harness.Heard(t, at, b)
		failed := 0
		for i := range 200 {
			if i == 100 {
				if err := leaves.Drain(); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := at.Request("ask", nil, time.Second); err != nil {
				failed++
			}
		}
		if failed > 2 { // one may be on its way to the member that leaves
			t.Errorf("%d requests failed", failed)
		}
		return out
	})
}

// Each leaf node decides, or its hub, whether it hears of the other ones. The hub reaches all.
func TestIsolation(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ hub, remote string }{
		"none": {}, "hub": {hub: "isolate_leafnode_interest: true"}, "asked": {remote: ", request_isolation: true"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			compareMixes(t, func(t *testing.T, seat mix) string {
				hub := open(t, seat(0), "hub", plan{leaf: c.hub})
				atHub := harness.Connect(t, hub.Server)
				first := open(t, seat(1), "first", plan{hubs: []string{hub.remote(c.remote)}})
				x := harness.Connect(t, first.Server)
				subs := []*nats.Subscription{harness.Subscribe(t, atHub, "news", ""), harness.Subscribe(t, x, "news", "")}
				settled(t, []*nats.Conn{atHub, x})
				second := open(t, seat(2), "second", plan{hubs: []string{hub.remote(c.remote)}})
				y := harness.Connect(t, second.Server)
				subs = append(subs, harness.Subscribe(t, y, "news", ""))
				settled(t, []*nats.Conn{atHub, y})
				out := ""
				for i, from := range []*nats.Conn{atHub, x, y} {
					if err := from.Publish("news", nil); err != nil {
						t.Fatal(err)
					}
					harness.Heard(t, from, atHub)
					harness.Heard(t, atHub, x)
					harness.Heard(t, atHub, y)
					for k, sub := range subs {
						n := drain(t, sub)
						if name != "none" && i > 0 && k > 0 && i != k {
							checkIsolated(t, seat(0), n)
						} else {
							out += fmt.Sprint(n, " ")
						}
					}
				}
				isolated := map[string]int{}
				for _, s := range []*site{hub, first} {
					for _, l := range harness.Page(t, s.Server, "/leafz")["leafs"].([]any) {
						isolated[fmt.Sprint(s.name, l.(map[string]any)["is_isolated"], l.(map[string]any)["is_spoke"])]++
					}
				}
				return out + fmt.Sprint(isolated)
			})
		})
	}
	// The server that dials is the hub: those that it has dialled hear of its clients, but not of each other.
	t.Run("reversed", func(t *testing.T) {
		t.Parallel()
		compareMixes(t, func(t *testing.T, seat mix) string {
			x, y := open(t, seat(0), "x", plan{}), open(t, seat(1), "y", plan{})
			other := open(t, seat(2), "other", plan{cluster: "H"})
			hub := open(t, seat(3), "hub",
				plan{cluster: "H", to: []*site{other}, hubs: []string{x.remote(", hub: true, isolate: true"), y.remote(", hub: true, isolate: true")}})
			clients := clientsAt(t, []*site{hub, other, x, y})
			settled(t, clients[:3])
			harness.Heard(t, clients[3], clients[0])
			harness.Heard(t, clients[0], clients[3])
			var subs []*nats.Subscription
			for _, nc := range clients {
				subs = append(subs, harness.Subscribe(t, nc, "news", ""))
				if nc != clients[0] {
					harness.Heard(t, clients[0], nc)
					harness.Heard(t, nc, clients[0])
				}
			}
			harness.Heard(t, clients[1], clients[2])
			harness.Heard(t, clients[1], clients[3])
			out := fmt.Sprintln(received(t, clients[0], "news", 10, 40, subs), received(t, clients[1], "news", 10, 40, subs))
			if err := clients[2].Publish("news", nil); err != nil {
				t.Fatal(err)
			}
			harness.Heard(t, clients[2], clients[0])
			harness.Heard(t, clients[0], clients[3])
			harness.Heard(t, clients[0], clients[1])
			for _, sub := range subs[:3] {
				out += fmt.Sprint(pending(sub), " ")
			}
			checkIsolated(t, seat(3), pending(subs[3]))
			return out
		})
	})
}

// checkIsolated checks how often an isolated leaf node has got a message of another one, in which the hub was interested too.
func checkIsolated(t *testing.T, hub harness.Seat, got int) {
	t.Helper()
	if got != 0 {
		t.Errorf("an isolated leaf node of %s has got %d messages", hub, got)
	}
}

// drain takes the messages that have arrived, and returns their number.
func drain(t *testing.T, sub *nats.Subscription) (n int) {
	t.Helper()
	for ; pending(sub) > 0; n++ {
		if _, err := sub.NextMsg(harness.Patience); err != nil {
			t.Fatal(err)
		}
	}
	return n
}
