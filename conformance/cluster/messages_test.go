package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// Messages in every form and size cross a route once.
func TestMessages(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, a, b *node) string {
		var out strings.Builder
		for i, way := range [][2]*node{{a, b}, {b, a}} {
			near, far := connect(t, way[0]), connect(t, way[1])
			var subs []*nats.Subscription
			// The groups have other names for the way back: the members of the first ones may not have left yet.
			for _, s := range [][2]string{{"s.*", ""}, {"s.one", ""}, {"s.>", fmt.Sprint("q", i)}, {"s.>", fmt.Sprint("r", i)}, {">", ""},
				{"*.>", ""}} {
				subs = append(subs, harness.Subscribe(t, far, s[0], s[1]))
			}
			harness.Heard(t, near, far)
			messages := []*nats.Msg{
				{Subject: "s.one", Data: []byte("plain")}, {Subject: "s.one", Reply: "back", Data: []byte("reply")}, {Subject: "s.one"},
				{Subject: "s.two", Header: nats.Header{"K": {"v", "w"}}, Data: []byte("header")},
				{Subject: "s.two", Reply: "back", Header: nats.Header{"K": {"v"}}},
				{Subject: "s.one", Data: []byte(strings.Repeat("as large as it may be, ", 1<<20/23+1)[:1<<20])},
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
				if sub.Subject == ">" || sub.Subject == "*.>" { // the probe is there, too
					got = got[len(got)-len(messages):]
				}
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
	compare(t, settings{}, func(t *testing.T, a, b *node) string {
		for _, way := range [][2]*node{{a, b}, {b, a}} {
			server := connect(t, way[1])
			if _, err := server.Subscribe("add", func(m *nats.Msg) { _ = m.Respond(append(m.Data, '!')) }); err != nil {
				t.Fatal(err)
			}
			asker := connect(t, way[0], nats.UseOldRequestStyle()) // each request has its own inbox and subscription
			harness.Heard(t, asker, server)
			for i := range 300 {
				m, err := asker.Request("add", fmt.Append(nil, i), harness.Patience)
				if err != nil || string(m.Data) != fmt.Sprintf("%d!", i) {
					t.Fatalf("request %d: %v", i, err)
				}
			}
			if _, err := asker.Request("nobody", nil, harness.Patience); err != nats.ErrNoResponders {
				t.Errorf("a request to nobody: %v", err)
			}
			server.Close()
			harness.Poll(t, "the service has left", func() bool {
				_, err := asker.Request("add", nil, harness.Quiet) // one may be on its way while the service leaves
				return err == nats.ErrNoResponders
			})
		}
		return "done"
	})
}

// Two servers that know a third one, or the second of a chain, find each other, also with TLS and a password.
func TestGossip(t *testing.T) {
	t.Parallel()
	const p, r = harness.Peregrine, harness.Reference
	guarded := settings{cluster: secure(t) + "\n  authorization { user: u, password: x }"}
	for i, seats := range [][3]harness.Seat{{r, r, r}, {p, p, p}, {r, p, r}, {p, r, r}, {p, p, r}, {r, p, p}, {p, p, p}} {
		t.Run(fmt.Sprint(seats, i), func(t *testing.T) {
			t.Parallel()
			s, login := settings{}, ""
			if i > 2 {
				s, login = guarded, "u:x@"
			}
			a := start(t, seats[0], "a", s)
			b := start(t, seats[1], "b", s, &node{route: login + a.route})
			last := a
			if i%2 == 0 {
				last = b
			}
			nodes := []*node{a, b, start(t, seats[2], "c", s, &node{route: login + last.route})}
			var clients []*nats.Conn
			var subs []*nats.Subscription
			for _, n := range nodes {
				nc := connect(t, n)
				clients, subs = append(clients, nc), append(subs, harness.Subscribe(t, nc, "all", ""))
			}
			for _, from := range clients {
				for _, to := range clients {
					harness.Heard(t, from, to)
				}
			}
			for i, nc := range clients {
				for n := range 100 {
					if err := nc.Publish("all", fmt.Append(nil, i, n)); err != nil {
						t.Fatal(err)
					}
				}
				harness.Flush(t, nc)
			}
			for i, sub := range subs {
				seen := map[string]int{}
				for range 300 {
					m, err := sub.NextMsg(harness.Patience)
					if err != nil {
						t.Fatalf("server %d after %d messages: %v", i, len(seen), err)
					}
					seen[string(m.Data)]++
				}
				if m, err := sub.NextMsg(harness.Quiet); err == nil || len(seen) != 300 {
					t.Errorf("server %d: %d different messages, one more: %v", i, len(seen), m)
				}
			}
		})
	}
}

// When the members of a queue group on one server leave, those of the other server answer all requests.
func TestMembersLeave(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, a, b *node) string {
		asker, near, far := connect(t, a), connect(t, a), connect(t, b)
		answer := func(m *nats.Msg) { _ = m.Respond(nil) }
		for round := range 5 {
			if round == 0 {
				if _, err := near.QueueSubscribe("work", "group", answer); err != nil {
					t.Fatal(err)
				}
			}
			leaves, err := far.QueueSubscribe("work", "group", answer)
			if err != nil {
				t.Fatal(err)
			}
			harness.Heard(t, asker, far)
			harness.Heard(t, asker, near)
			for i := range 100 {
				if i == 50 {
					if err := leaves.Drain(); err != nil {
						t.Fatal(err)
					}
				}
				if _, err := asker.Request("work", nil, harness.Patience); err != nil {
					t.Fatalf("round %d, request %d: %v", round, i, err)
				}
			}
		}
		return "all answered"
	})
}
