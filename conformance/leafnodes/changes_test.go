package leafnodes

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// Two servers that are leaf nodes of each other find the loop, whichever link comes up first. Without it, they are connected.
func TestLoopOfTwo(t *testing.T) {
	t.Parallel()
	compareMixes(t, func(t *testing.T, seat mix) string {
		a := open(t, seat(0), "a", plan{})
		b := open(t, seat(1), "b", plan{hubs: []string{a.remote("")}})
		x, y := harness.Connect(t, a.Server), harness.Connect(t, b.Server)
		settled(t, []*nats.Conn{x, y})
		reload(t, a.Server, "remotes: [  ]", "remotes: [ "+b.remote("")+" ]")
		harness.Poll(t, "the loop is found", func() bool { return a.Log.Count(`Loop detected`)+b.Log.Count(`Loop detected`) > 0 })
		same := open(t, seat(1), "c", plan{cluster: "H"})
		open(t, seat(0), "d", plan{cluster: "H", hubs: []string{same.remote("")}}).Await(`remote leafnode has same cluster name`)
		return ""
	})
}

// Interest follows all changes: a server of the hub ends and returns, a route breaks, a leaf node comes late, members and subscribers
// leave. In the end, none is left. The names of a cluster, an account, a group and a subject may be equal.
func TestInterestFollowsChanges(t *testing.T) {
	t.Parallel()
	const top = "accounts { same { users: [{user: u, password: x}] }, SYS { users: [{user: sys, password: x}] } }\nsystem_account: SYS\n" +
		"no_auth_user: u"
	compareMixes(t, func(t *testing.T, seat mix) string {
		a := open(t, seat(0), "a", plan{cluster: "H", gateway: true, top: top})
		wire := harness.NewWire(t, a.route, false)
		through := *a
		through.route = wire.Addr
		b := open(t, seat(1), "b", plan{cluster: "H", gateway: true, to: []*site{&through}, top: top})
		far := open(t, seat(2), "far", plan{cluster: "F", gateway: true, to: []*site{a}, top: top})
		x := open(t, seat(3), "x", plan{cluster: "same", hubs: []string{a.remote(", ignore_discovered_servers: true")}})
		link := harness.NewWire(t, b.leaf, false)
		linked := site{leaf: link.Addr}
		y := open(t, seat(4), "y", plan{cluster: "same", to: []*site{x}, hubs: []string{linked.remote(", ignore_discovered_servers: true")}})
		sites := []*site{a, b, far, x, y}
		clients := clientsAt(t, sites)
		settled(t, clients)
		var out strings.Builder
		plain := []*nats.Subscription{harness.Subscribe(t, clients[3], "same", ""), harness.Subscribe(t, clients[4], "same", "")}
		groups := []*nats.Subscription{harness.Subscribe(t, clients[3], "same", "same"), harness.Subscribe(t, clients[4], "same", "same"),
			harness.Subscribe(t, clients[4], "same", "same")}
		settled(t, clients)
		everybody := func(when string) {
			t.Helper()
			for i, from := range clients[:3] {
				got := steady(t, from, "same", 30, 90, append(plain[:2:2], groups...))
				fmt.Fprintln(&out, when, sites[i].name, got[:2], got[2]+got[3]+got[4])
			}
			tells(t, a, "LS+ same same 3")
			tells(t, b, "LS+ same same 3")
		}
		everybody("at first")
		wire.Cut(0)
		settled(t, clients)
		everybody("after the route has broken")
		b.Stop()
		b = open(t, seat(1), "b", plan{cluster: "H", gateway: true, to: []*site{&through}, top: top})
		link.Move(b.leaf)
		clients[1] = harness.Connect(t, b.Server)
		settled(t, clients)
		everybody("after a server of the hub has returned")
		// A leaf node that comes late hears of those who have stayed.
		if err := groups[0].Unsubscribe(); err != nil {
			t.Fatal(err)
		}
		tells(t, a, "LS+ same same 2")
		tells(t, b, "LS+ same same 2")
		late := open(t, seat(0), "late", plan{hubs: []string{a.remote("")}})
		from := harness.Connect(t, late.Server)
		harness.Heard(t, from, clients[3])
		harness.Heard(t, from, clients[4])
		got := steady(t, from, "same", 30, 90, append(plain[:2:2], groups[1:]...))
		fmt.Fprintln(&out, "from a late leaf node", got[:2], got[2]+got[3])
		for _, sub := range append(plain, groups[1:]...) {
			_ = sub.Unsubscribe()
		}
		for i, nc := range append(clients[:3:3], from) {
			harness.Poll(t, "nobody listens any more", func() bool {
				_, err := nc.Request("same", nil, 5*harness.Quiet)
				return err == nats.ErrNoResponders
			})
			fmt.Fprintln(&out, "nobody is left for client", i)
		}
		// Interest behind another cluster ends with the link to it.
		harness.Subscribe(t, clients[2], "far", "")
		harness.Heard(t, clients[3], clients[2])
		far.Stop()
		harness.Poll(t, "the other cluster is gone", func() bool {
			_, err := clients[3].Request("far", nil, time.Second)
			return err == nats.ErrNoResponders
		})
		return out.String()
	})
}

// tells waits until a hub greets new leaf nodes with this line.
func tells(t *testing.T, hub *site, line string) {
	t.Helper()
	harness.Poll(t, hub.name+" tells "+line, func() bool {
		p := harness.Dial(t, hub.leaf)
		defer p.Close()
		p.Await("INFO")
		// The hub may still have the previous connection, so each one has its own name.
		p.Send("CONNECT {\"headers\":true,\"name\":%q,\"server_id\":%[1]q}\r\nPING\r\n", "N"+rand.Text())
		found := false
		for next := p.Next(); next != "PONG"; next = p.Next() {
			if harness.Ended(next) {
				t.Fatal("the hub has refused the leaf node")
			}
			found = found || next == line
		}
		return found
	})
}

// A leaf node hears of clusters that are linked with its hub later.
func TestLateGateway(t *testing.T) {
	t.Parallel()
	compareMixes(t, func(t *testing.T, seat mix) string {
		hub := open(t, seat(0), "hub", plan{cluster: "H", gateway: true})
		leaf := open(t, seat(1), "leaf", plan{hubs: []string{hub.remote("")}})
		at := harness.Connect(t, leaf.Server)
		settled(t, []*nats.Conn{at, harness.Connect(t, hub.Server)})
		for range 2 {
			far := open(t, seat(2), "far", plan{cluster: "F", gateway: true, to: []*site{hub}})
			there := harness.Connect(t, far.Server)
			sub := harness.Subscribe(t, there, "news", "")
			settled(t, []*nats.Conn{at, there})
			received(t, at, "news", 10, 10, []*nats.Subscription{sub})
			far.Stop()
		}
		return ""
	})
}

// Deny lists of a remote and permissions of its user concern what their subjects match, no more.
func TestDenied(t *testing.T) {
	t.Parallel()
	const users = `authorization { users: [{user: u, password: x, permissions: %s}, {user: a, password: x}] }`
	for name, s := range map[string]settings{
		"lists": {hub: fmt.Sprintf(users, "{}"),
			remote: `url: "nats://u:x@HUB", deny_exports: ["export", "export.*"], deny_imports: ["import", "import.*"]`},
		"subject": {hub: fmt.Sprintf(users, `{subscribe: {allow: ["import.this", "probe.>", "_INBOX.>"]}}`), remote: `url: "nats://u:x@HUB"`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			compare(t, s, func(t *testing.T, p *pair) string {
				hub, leaf := harness.Connect(t, p.hub, nats.UserInfo("a", "x")), harness.Connect(t, p.leaf)
				var out strings.Builder
				for _, way := range [][2]*nats.Conn{{hub, leaf}, {leaf, hub}} {
					var subs []*nats.Subscription
					for _, s := range [][2]string{{">", ""}, {"import.this", "workers"}, {"import.this", "others"}, {"export.this", ""}} {
						subs = append(subs, harness.Subscribe(t, way[1], s[0], s[1]))
					}
					harness.Heard(t, way[0], way[1])
					for _, subject := range []string{"import", "export", "import.this", "export.this", "import.this.one", "export.this.one", "other"} {
						if err := way[0].Publish(subject, nil); err != nil {
							t.Fatal(err)
						}
					}
					harness.Heard(t, way[0], way[1]) // the messages are on the same way
					for _, sub := range subs {
						var got []string
						for n, _, _ := sub.Pending(); n > 0; n-- {
							m, err := sub.NextMsg(harness.Patience)
							if err != nil {
								t.Fatal(err)
							}
							if !strings.HasPrefix(m.Subject, "_INBOX") && !strings.HasPrefix(m.Subject, "probe") {
								got = append(got, m.Subject)
							}
						}
						fmt.Fprintln(&out, sub.Subject, sub.Queue, got)
					}
					for _, sub := range subs {
						_ = sub.Unsubscribe()
					}
					harness.Flush(t, way[1])
				}
				return out.String()
			})
		})
	}
}

// Lists that deny everything leave the link as it is. Answers need a permission to be published at the hub, and no deny list for what comes
// in concerns them.
func TestAnswersOfLeafNodes(t *testing.T) {
	t.Parallel()
	const users = `authorization { users: [{user: u, password: x, permissions: {publish: ["export.>", "end"]}}, {user: a, password: x}] }`
	for name, s := range map[string]settings{
		"nothing goes out": {remote: `deny_exports: [">"]`}, "no inbox comes in": {remote: `deny_imports: ["_INBOX.>"]`},
		"no permission": {hub: users, remote: `url: "nats://u:x@HUB"`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			compare(t, s, func(t *testing.T, p *pair) string {
				hub, leaf := harness.Connect(t, p.hub, nats.UserInfo("a", "x")), harness.Connect(t, p.leaf)
				end, inbox := harness.Subscribe(t, hub, "end", ""), harness.Subscribe(t, hub, "_INBOX.x", "")
				asked := harness.Subscribe(t, leaf, "export.ask", "")
				harness.Flush(t, hub)
				harness.Poll(t, "the request crosses", func() bool {
					if err := hub.PublishRequest("export.ask", "_INBOX.x", nil); err != nil {
						t.Fatal(err)
					}
					_, err := asked.NextMsg(harness.Quiet)
					return err == nil
				})
				if name == "nothing goes out" {
					return fmt.Sprint(harness.Page(t, p.hub, "/varz")["leafnodes"])
				}
				got := false
				harness.Poll(t, "messages of the leaf node cross", func() bool {
					for _, subject := range []string{"_INBOX.x", "end"} {
						if err := leaf.Publish(subject, []byte("answer")); err != nil {
							t.Fatal(err)
						}
					}
					_, err := end.NextMsg(harness.Quiet)
					for n, _, _ := inbox.Pending(); n > 0; n-- { // they come before the other message
						if m, err := inbox.NextMsg(harness.Patience); err == nil && string(m.Data) == "answer" {
							got = true
						}
					}
					return err == nil
				})
				return fmt.Sprint("answered: ", got)
			})
		})
	}
}
