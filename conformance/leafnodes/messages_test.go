package leafnodes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// Messages in every form cross the link once, in both directions.
func TestMessages(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, p *pair) string {
		var out strings.Builder
		for _, way := range [][2]*harness.Server{{p.hub, p.leaf}, {p.leaf, p.hub}} {
			near, far := harness.Connect(t, way[0]), harness.Connect(t, way[1])
			var subs []*nats.Subscription
			for _, s := range [][2]string{{"s.*", ""}, {"s.one", ""}, {"s.>", "q1"}, {"s.>", "q2"}} {
				subs = append(subs, harness.Subscribe(t, far, s[0], s[1]))
			}
			harness.Heard(t, near, far)
			messages := []*nats.Msg{
				{Subject: "s.one", Data: []byte("plain")}, {Subject: "s.one", Reply: "back", Data: []byte("reply")}, {Subject: "s.one"},
				{Subject: "s.two", Header: nats.Header{"K": {"v", "w"}}, Data: []byte("header")},
				{Subject: "s.two", Reply: "back", Header: nats.Header{"K": {"v"}}},
				{Subject: "s.one", Data: []byte(strings.Repeat("large", 100_000))},
			}
			for i := range 200 {
				messages = append(messages, &nats.Msg{Subject: "s.one", Data: fmt.Append(nil, i)},
					&nats.Msg{Subject: "s.three", Data: fmt.Append(nil, i)})
			}
			for _, m := range append(messages, &nats.Msg{Subject: "s.one", Data: []byte("end")}) {
				if err := near.PublishMsg(m); err != nil {
					t.Fatal(err)
				}
			}
			for _, sub := range subs {
				got := harness.Take(t, sub)
				fmt.Fprintf(&out, "%s %q: %d messages\n%s\n", sub.Subject, sub.Queue, len(got), strings.Join(got, "\n"))
			}
			near.Close()
			far.Close()
		}
		return out.String()
	})
}

// A request that follows its subscription at once gets its answer.
func TestRequests(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, p *pair) string {
		for _, way := range [][2]*harness.Server{{p.hub, p.leaf}, {p.leaf, p.hub}} {
			service := harness.Connect(t, way[1])
			if _, err := service.Subscribe("add", func(m *nats.Msg) { _ = m.Respond(append(m.Data, '!')) }); err != nil {
				t.Fatal(err)
			}
			asker := harness.Connect(t, way[0], nats.UseOldRequestStyle()) // each request has its own inbox and subscription
			harness.Heard(t, asker, service)
			for i := range 300 {
				m, err := asker.Request("add", fmt.Append(nil, i), harness.Patience)
				if err != nil || string(m.Data) != fmt.Sprintf("%d!", i) {
					t.Fatalf("request %d: %v", i, err)
				}
			}
			if _, err := asker.Request("nobody", nil, harness.Patience); err != nats.ErrNoResponders {
				t.Errorf("a request to nobody: %v", err)
			}
			service.Close()
		}
		return "done"
	})
}

// A queue group on both sides of the link: the members near the publisher come first.
func TestGroupsPreferNearMembers(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, p *pair) string {
		hub, leaf := harness.Connect(t, p.hub), harness.Connect(t, p.leaf)
		subs := map[string]*nats.Subscription{"hub": harness.Subscribe(t, hub, "job", "g"), "leaf": harness.Subscribe(t, leaf, "job", "g")}
		harness.Heard(t, hub, leaf)
		harness.Heard(t, leaf, hub)
		out := ""
		for _, from := range []*nats.Conn{hub, leaf} {
			for range 50 {
				if err := from.Publish("job", nil); err != nil {
					t.Fatal(err)
				}
			}
			harness.Flush(t, from)
			harness.Heard(t, hub, leaf) // the messages are on the same way
			harness.Heard(t, leaf, hub)
			for _, name := range []string{"hub", "leaf"} {
				n := 0
				for {
					if _, err := subs[name].NextMsg(harness.Quiet); err != nil {
						break
					}
					n++
				}
				out += fmt.Sprintf("%s: %d\n", name, n)
			}
		}
		return out
	})
}

// Permissions of the hub's user and the deny lists of the remote decide what crosses.
func TestPermissions(t *testing.T) {
	t.Parallel()
	compare(t, settings{
		hubLeafNodes: "",
		hub: `authorization { users: [ {user: u, password: p, permissions: {
			publish: {allow: ["up.>", "_INBOX.>", "probe.>"], deny: "up.no"}, subscribe: {allow: ["down.>", "_INBOX.>", "probe.>"], deny: "down.no"} } }, {user: a, password: a} ] }`,
		remote: `url: "nats://u:p@HUB", deny_imports: ["down.secret"], deny_exports: ["up.secret"]`,
	}, func(t *testing.T, p *pair) string {
		hub, leaf := harness.Connect(t, p.hub, nats.UserInfo("a", "a")), harness.Connect(t, p.leaf)
		atHub, atLeaf := harness.Subscribe(t, hub, "up.>", ""), harness.Subscribe(t, leaf, "down.>", "")
		harness.Heard(t, hub, leaf)
		harness.Heard(t, leaf, hub)
		for _, name := range []string{"yes", "no", "secret", "also"} {
			for nc, dir := range map[*nats.Conn]string{hub: "down.", leaf: "up."} {
				if err := nc.Publish(dir+name, nil); err != nil {
					t.Fatal(err)
				}
			}
		}
		for nc, dir := range map[*nats.Conn]string{hub: "down.", leaf: "up."} {
			if err := nc.Publish(dir+"end", []byte("end")); err != nil {
				t.Fatal(err)
			}
		}
		return fmt.Sprintf("%q\n%q", harness.Take(t, atHub), harness.Take(t, atLeaf))
	})
}

// Leaf nodes of one hub reach each other through it, and a leaf node has leaf nodes of its own.
func TestTree(t *testing.T) {
	t.Parallel()
	const p, r = harness.Peregrine, harness.Reference
	for _, of := range [][4]harness.Seat{{r, r, r, r}, {p, p, p, p}, {p, r, p, r}, {r, p, r, p}, {p, r, r, p}, {r, p, p, r}} {
		t.Run(fmt.Sprint(of), func(t *testing.T) {
			t.Parallel()
			hub, port := startHub(t, of[0], settings{})
			middle := startLeaf(t, of[1], "middle", settings{leafNodes: `listen: "127.0.0.1:-1"`}, port)
			below := middle.Await(`Listening for leafnode connections on (\S+)$`)[1]
			servers := []*harness.Server{hub, middle, startLeaf(t, of[2], "low", settings{}, below), startLeaf(t, of[3], "other", settings{}, port)}
			var clients []*nats.Conn
			var subs []*nats.Subscription
			for _, s := range servers {
				nc := harness.Connect(t, s)
				clients, subs = append(clients, nc), append(subs, harness.Subscribe(t, nc, "all", ""))
			}
			for _, from := range clients {
				for _, to := range clients {
					harness.Heard(t, from, to)
				}
			}
			for i, nc := range clients {
				for n := range 50 {
					if err := nc.Publish("all", fmt.Append(nil, i, n)); err != nil {
						t.Fatal(err)
					}
				}
				harness.Flush(t, nc)
			}
			for i, sub := range subs {
				seen := map[string]bool{}
				for range 200 {
					m, err := sub.NextMsg(harness.Patience)
					if err != nil {
						t.Fatalf("server %d after %d messages: %v", i, len(seen), err)
					}
					seen[string(m.Data)] = true
				}
				if m, err := sub.NextMsg(harness.Quiet); err == nil || len(seen) != 200 {
					t.Errorf("server %d: %d different messages, one more: %v", i, len(seen), m)
				}
			}
		})
	}
}

// A message that the hub refuses because of its trace or its size is dropped, and the link stays.
func TestRefusedMessageKeepsLink(t *testing.T) {
	t.Parallel()
	s := settings{remote: `url: "nats://u:p@HUB"`, hub: `accounts { A { limits { max_payload: 1000 }, users: [
		{user: a, password: a}, {user: u, password: p, permissions: {publish: ["up.>", "probe.>"]}} ] } }`}
	h, port := startHub(t, harness.Peregrine, s)
	hub, leaf := harness.Connect(t, h, nats.UserInfo("a", "a")), harness.Connect(t, startLeaf(t, harness.Peregrine, "leaf", s, port))
	sub := harness.Subscribe(t, hub, "up.>", "")
	harness.Heard(t, leaf, hub)
	for _, refused := range []*nats.Msg{
		{Subject: "up.traced", Header: nats.Header{"Nats-Trace-Dest": {"_INBOX.trace"}}},
		{Subject: "up.large", Data: make([]byte, 1001)},
	} {
		for _, m := range []*nats.Msg{refused, {Subject: "up.next"}} {
			if err := leaf.PublishMsg(m); err != nil {
				t.Fatal(err)
			}
		}
		m, err := sub.NextMsg(harness.Patience)
		if err != nil || m.Subject != "up.next" {
			t.Fatalf("after %s: %v, %v", refused.Subject, m, err)
		}
	}
	if n := h.Log.Count(`Leafnode connection closed`); n > 0 {
		t.Errorf("the link has ended %d times", n)
	}
}
