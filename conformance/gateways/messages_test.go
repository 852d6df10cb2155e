package gateways

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// Messages in every form cross once, in both directions.
func TestMessages(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, a, b *node) string {
		var out strings.Builder
		for i, way := range [][2]*node{{a, b}, {b, a}} {
			near, far := connect(t, way[0]), connect(t, way[1])
			var subs []*nats.Subscription
			// The groups have other names for the way back: the members of the first ones may not have left yet.
			for _, s := range [][2]string{{"s.*", ""}, {"s.one", ""}, {"s.>", fmt.Sprint("q", i)}, {"s.>", fmt.Sprint("r", i)}} {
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

// A request that follows its subscription at once gets its answer, although the other cluster has not heard of the
// subscription yet. The service sees the plain reply subject, and may ask back the same way.
func TestRequests(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, a, b *node) string {
		for _, way := range [][2]*node{{a, b}, {b, a}} {
			service := connect(t, way[1], nats.UseOldRequestStyle())
			var answers sync.WaitGroup
			_, err := service.Subscribe("add", func(m *nats.Msg) {
				if !strings.HasPrefix(m.Reply, "_INBOX.") {
					t.Errorf("the service sees the reply subject %q", m.Reply)
				}
				answers.Go(func() { // the answer is a request, too
					back, err := service.Request(m.Reply, append(m.Data, '!'), harness.Patience)
					if err != nil || string(back.Data) != "thanks" {
						t.Errorf("the answer to the answer: %v", err)
					}
				})
			})
			if err != nil {
				t.Fatal(err)
			}
			asker := connect(t, way[0], nats.UseOldRequestStyle()) // each request has its own inbox and subscription
			harness.Heard(t, asker, service)
			for i := range 200 {
				m, err := asker.Request("add", fmt.Append(nil, i), harness.Patience)
				if err != nil || string(m.Data) != fmt.Sprintf("%d!", i) {
					t.Fatalf("request %d: %v", i, err)
				}
				if err := m.Respond([]byte("thanks")); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := asker.Request("nobody", nil, harness.Patience); !errors.Is(err, nats.ErrNoResponders) {
				t.Errorf("a request to nobody: %v", err)
			}
			answers.Wait()
			service.Close()
		}
		return "done"
	})
}

// Members of a queue group in the own cluster get all messages. Without any, one other cluster gets them.
func TestGroups(t *testing.T) {
	t.Parallel()
	compare(t, settings{}, func(t *testing.T, a, b *node) string {
		near, far := connect(t, a), connect(t, b)
		home, away := harness.Subscribe(t, near, "work", "group"), harness.Subscribe(t, far, "work", "group")
		plain := harness.Subscribe(t, far, "work", "")
		harness.Heard(t, near, far)
		send := func(n int) {
			for i := range n {
				if err := near.Publish("work", fmt.Append(nil, i)); err != nil {
					t.Fatal(err)
				}
			}
			if err := near.Publish("work", []byte("end")); err != nil {
				t.Fatal(err)
			}
		}
		send(100)
		out := fmt.Sprintln(len(harness.Take(t, home)), len(harness.Take(t, plain)))
		if n, _, _ := away.Pending(); n != 0 {
			t.Errorf("the member in the other cluster got %d messages", n)
		}
		if err := home.Unsubscribe(); err != nil {
			t.Fatal(err)
		}
		send(100)
		return out + fmt.Sprintln(len(harness.Take(t, away)), len(harness.Take(t, plain)))
	})
}

// Two clusters of two servers each behave like one server: whoever subscribes gets each message once, and
// requests find a service anywhere. It does not matter whether the account has a route of its own, or all share one.
func TestClusters(t *testing.T) {
	t.Parallel()
	for i, seats := range [][4]harness.Seat{{r, r, r, r}, {p, p, p, p}, {p, r, p, r}, {r, p, r, p}, {p, p, r, r}} {
		t.Run(fmt.Sprint(seats), func(t *testing.T) {
			t.Parallel()
			s := settings{cluster: []string{"", "pool_size: -1", "accounts: [\"$G\"]", "", "accounts: [\"$G\"]"}[i]}
			a1 := start(t, seats[0], "A", "a1", s)
			a2 := start(t, seats[1], "A", "a2", s, a1)
			b1 := start(t, seats[2], "B", "b1", s, a1)
			b2 := start(t, seats[3], "B", "b2", s, b1)
			nodes := []*node{a1, a2, b1, b2}
			var clients []*nats.Conn
			var subs []*nats.Subscription
			for _, n := range nodes {
				nc := connect(t, n, nats.UseOldRequestStyle())
				clients, subs = append(clients, nc), append(subs, harness.Subscribe(t, nc, "all", ""))
			}
			for i, from := range clients {
				for _, to := range clients {
					harness.Heard(t, from, to)
				}
				service, err := from.Subscribe(fmt.Sprint("echo.", i), func(m *nats.Msg) { _ = m.Respond(m.Data) })
				if err != nil {
					t.Fatal(err)
				}
				if err := service.SetPendingLimits(-1, -1); err != nil {
					t.Fatal(err)
				}
			}
			for i, from := range clients {
				for j, to := range clients {
					harness.Heard(t, from, to)
					for n := range 25 {
						if _, err := from.Request(fmt.Sprint("echo.", j), fmt.Append(nil, n), harness.Patience); err != nil {
							t.Fatalf("request %d from %d to %d: %v", n, i, j, err)
						}
					}
				}
				for n := range 50 {
					if err := from.Publish("all", fmt.Append(nil, i, n)); err != nil {
						t.Fatal(err)
					}
				}
				harness.Flush(t, from)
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
			for _, pair := range [][2]*node{{a1, a2}, {b1, b2}} { // each server has dialled one server of the other cluster
				harness.Poll(t, "all links are there", func() bool {
					in := 0
					for _, n := range pair {
						out, _ := linked(t, n)
						for _, v := range harness.Page(t, n.Server, "/gatewayz")["inbound_gateways"].(map[string]any) {
							in += len(v.([]any))
						}
						if len(out) != 1 {
							return false
						}
					}
					return in >= 2
				})
			}
		})
	}
}
