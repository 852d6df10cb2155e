package leafnodes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// Two servers of one cluster are leaf nodes of two servers of another cluster. Everybody gets each message once, and
// no message returns to the cluster that it comes from.
func TestClusters(t *testing.T) {
	t.Parallel()
	const p, r = harness.Peregrine, harness.Reference
	for _, seats := range [][4]harness.Seat{{r, r, r, r}, {p, p, p, p}, {p, r, p, r}, {r, p, r, p}, {p, p, r, r}, {r, r, p, p}} {
		t.Run(fmt.Sprint(seats), func(t *testing.T) {
			t.Parallel()
			run := func(seat harness.Seat, name, cluster, route, rest string) (*harness.Server, string) {
				if route != "" {
					route = "\"nats://" + route + "\""
				}
				s := harness.Start(t, seat, "-c", harness.File(t, name, fmt.Sprintf(
					"server_name: %s\ncluster { name: %s, listen: \"127.0.0.1:-1\", routes: [%s] }\n%s\n", name, cluster, route, rest)))
				return s, s.Await(`Listening for route connections on (\S+)$`)[1]
			}
			const hubs = "leafnodes { listen: \"127.0.0.1:-1\" }"
			h1, route := run(seats[0], "h1", "hubs", "", hubs)
			h2, _ := run(seats[1], "h2", "hubs", route, hubs)
			leafOf := func(hub *harness.Server) string {
				return fmt.Sprintf("leafnodes { reconnect: \"100ms\", remotes: [{url: \"nats://%s\", ignore_discovered_servers: true}] }",
					hub.Await(`Listening for leafnode connections on (\S+)$`)[1])
			}
			l1, route := run(seats[2], "l1", "leafs", "", leafOf(h1))
			l2, _ := run(seats[3], "l2", "leafs", route, leafOf(h2))

			var clients []*nats.Conn
			var subs []*nats.Subscription
			for _, s := range []*harness.Server{h1, h2, l1, l2} {
				nc := harness.Connect(t, s)
				clients, subs = append(clients, nc), append(subs, harness.Subscribe(t, nc, "all", ""))
			}
			for _, from := range clients {
				for _, to := range clients {
					harness.Heard(t, from, to)
				}
			}
			for i, from := range clients {
				for n := range 50 {
					if err := from.Publish("all", fmt.Append(nil, i, " ", n)); err != nil {
						t.Fatal(err)
					}
				}
				harness.Flush(t, from)
			}
			for i, sub := range subs {
				seen := map[string]int{}
				for range 200 {
					m, err := sub.NextMsg(harness.Patience)
					if err != nil {
						t.Fatalf("server %d after %d messages: %v", i, len(seen), err)
					}
					seen[string(m.Data)]++
				}
				if m, err := sub.NextMsg(harness.Quiet); err == nil || len(seen) != 200 {
					var twice []string
					for data, n := range seen {
						if n > 1 {
							twice = append(twice, data)
						}
					}
					t.Errorf("server %d: %d different messages, one more: %v, twice: %.200s", i, len(seen), m, strings.Join(twice, ", "))
				}
			}
			// A group with members in both clusters gets each message once; those of the sender's cluster are preferred.
			near, far := harness.Subscribe(t, clients[3], "work", "group"), harness.Subscribe(t, clients[0], "work", "group")
			harness.Heard(t, clients[2], clients[3])
			harness.Heard(t, clients[2], clients[0])
			for range 100 {
				if err := clients[2].Publish("work", nil); err != nil {
					t.Fatal(err)
				}
			}
			if err := clients[2].Publish("work", []byte("end")); err != nil {
				t.Fatal(err)
			}
			if got := harness.Take(t, near); len(got) != 100 {
				t.Errorf("the member in the sender's cluster got %d messages", len(got))
			}
			if n, _, _ := far.Pending(); n != 0 {
				t.Errorf("the member in the other cluster got %d messages", n)
			}
		})
	}
}
