package leafnodes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

const isolate = "isolate_leafnode_interest: true"

// hubLayouts start the hubs of two leaf nodes, and return them first.
var hubLayouts = map[string]func(t *testing.T, top string) []*site{
	"one hub": func(t *testing.T, top string) []*site {
		hub := open(t, harness.Peregrine, "h0", plan{leaf: isolate, top: top})
		return []*site{hub, hub}
	},
	"route": func(t *testing.T, top string) []*site {
		first := open(t, harness.Peregrine, "h0", plan{cluster: "H", leaf: isolate + ", no_advertise: true", top: top})
		return []*site{first, open(t, harness.Peregrine, "h1",
			plan{cluster: "H", to: []*site{first}, leaf: isolate + ", no_advertise: true", top: top})}
	},
	"gateway and route": func(t *testing.T, top string) []*site {
		with := func(name, cluster string, to ...*site) *site {
			return open(t, harness.Peregrine, name, plan{cluster: cluster, gateway: true, to: to, leaf: isolate + ", no_advertise: true", top: top})
		}
		entry := with("h2", "B")
		near := with("h0", "A", entry)
		harness.Poll(t, "the gateway is connected", func() bool {
			return len(harness.Page(t, near.Server, "/gatewayz")["outbound_gateways"].(map[string]any)) == 1
		})
		return []*site{near, with("h1", "B", entry, near), entry}
	},
}

// leafOf starts a leaf node. Without a name, it has no cluster name either.
func leafOf(t *testing.T, hub *site, name, login string) *nats.Conn {
	t.Helper()
	text := fmt.Sprintf("leafnodes { reconnect: \"50ms\", remotes: [ %s ] }\n", hub.remote(login))
	if name != "" {
		text += "server_name: " + name + "\n"
	}
	return harness.Connect(t, harness.Start(t, harness.Peregrine, "-c", harness.File(t, "leaf", text)))
}

func pending(sub *nats.Subscription) int {
	n, _, _ := sub.Pending()
	return n
}

func TestIsolatedLeavesExchangeNoMessages(t *testing.T) {
	t.Parallel()
	const top = `system_account: SYS
	accounts {
		SYS { users: [{user: sys, password: x}] }
		A { users: [{user: a, password: x}], imports: [{service: {account: B, subject: help}}, {stream: {account: B, subject: feed}}] }
		B { users: [{user: b, password: x}], exports: [{service: help}, {stream: feed}] }
	}`
	for layout, start := range hubLayouts {
		t.Run(layout, func(t *testing.T) {
			t.Parallel()
			hubs := start(t, top)
			at := clientsAt(t, hubs[:2], nats.UserInfo("a", "x"))
			settled(t, at)
			receiver, provider := leafOf(t, hubs[1], "", "a:x@"), leafOf(t, hubs[1], "provider", "b:x@")
			atProvider := harness.Connect(t, hubs[1].Server, nats.UserInfo("b", "x"))
			for _, name := range []string{"", "named"} {
				sender := leafOf(t, hubs[0], name, "a:x@")
				// The sender's hub has a member of "leaves" too, so that two servers could pass a message back and forth.
				neighbour := leafOf(t, hubs[0], "", "a:x@")
				hidden := []*nats.Subscription{
					harness.Subscribe(t, receiver, "news", ""), harness.Subscribe(t, receiver, "news", "mixed"),
					harness.Subscribe(t, receiver, "news", "leaves"), harness.Subscribe(t, neighbour, "news", "leaves"),
					harness.Subscribe(t, receiver, "feed", ""),
				}
				plain, member := harness.Subscribe(t, at[1], "news", ""), harness.Subscribe(t, at[1], "news", "mixed")
				feed := harness.Subscribe(t, atProvider, "feed", "")
				for _, nc := range []*nats.Conn{receiver, neighbour, sender} {
					settled(t, []*nats.Conn{at[0], nc})
					settled(t, []*nats.Conn{at[1], nc})
				}
				settled(t, []*nats.Conn{atProvider, provider})

				const n = 20
				for i := range n {
					m := nats.NewMsg("news")
					if i%2 == 0 {
						m.Header.Set("Nats-Trace-Dest", "traces")
					}
					if err := sender.PublishMsg(m); err != nil {
						t.Fatal(err)
					}
				}
				received(t, sender, "news", n, 4*n, []*nats.Subscription{plain, member})
				received(t, provider, "feed", 1, 1, []*nats.Subscription{feed})
				harness.Heard(t, at[1], receiver)
				harness.Heard(t, at[1], neighbour)
				for _, sub := range hidden {
					if got := pending(sub); got > 0 {
						t.Errorf("sender %q: %d messages for %s %s", name, got, sub.Subject, sub.Queue)
					}
				}
				received(t, at[0], "news", 1, 4, append(hidden, plain, member)) // the hub reaches all

				service, err := provider.Subscribe("help", func(m *nats.Msg) { _ = m.Respond(nil) })
				if err != nil {
					t.Fatal(err)
				}
				harness.Poll(t, "the imported service answers", func() bool {
					_, err := sender.Request("help", nil, harness.Quiet)
					return err == nil
				})
				for _, sub := range append(hidden, plain, member, feed, service) {
					if err := sub.Unsubscribe(); err != nil {
						t.Fatal(err)
					}
				}
			}
		})
	}
}

// An isolated leaf node learns nothing about the subscriptions of a leaf node of another server, of either make.
func TestIsolatedInterestAcrossRoute(t *testing.T) {
	t.Parallel()
	compareMixes(t, func(t *testing.T, seat mix) string {
		first := open(t, seat(0), "h0", plan{cluster: "H", leaf: isolate + ", no_advertise: true"})
		second := open(t, seat(1), "h1", plan{cluster: "H", to: []*site{first}, leaf: isolate + ", no_advertise: true"})
		asker, atHub := leafOf(t, first, "", ""), harness.Connect(t, second.Server)
		out := ""
		for _, name := range []string{"", "named"} {
			other := leafOf(t, second, name, "")
			sub := harness.Subscribe(t, other, "secret", "")
			harness.Heard(t, atHub, other)
			harness.Heard(t, asker, atHub)
			_, err := asker.Request("secret", nil, harness.Patience)
			out += fmt.Sprintln(err, pending(sub))
		}
		return out
	})
}

// A leaf node may send a wide interest, but its hub checks each message against the permissions.
func TestLeafReadsOnlyWhatIsAllowed(t *testing.T) {
	t.Parallel()
	hub := open(t, harness.Peregrine, "hub", plan{top: `authorization { users: [
		{user: any, password: x}, {user: leaf, password: x, permissions: {subscribe: {allow: ["a.*", "probe.>", "_INBOX.>"]}}} ] }`})
	atHub, atLeaf := harness.Connect(t, hub.Server, nats.UserInfo("any", "x")), leafOf(t, hub, "leaf", "leaf:x@")
	subs := []*nats.Subscription{harness.Subscribe(t, atLeaf, "a.>", ""), harness.Subscribe(t, atLeaf, "a.>", "q")}
	harness.Heard(t, atHub, atLeaf)
	for _, m := range []*nats.Msg{{Subject: "a.b.secret"}, {Subject: "a.b"}, {Subject: "a.c", Data: []byte("end")}} {
		if err := atHub.PublishMsg(m); err != nil {
			t.Fatal(err)
		}
	}
	for _, sub := range subs {
		if got := harness.Take(t, sub); len(got) != 1 || !strings.HasPrefix(got[0], "a.b ") {
			t.Errorf("queue %q has got %q", sub.Queue, got)
		}
	}
}
