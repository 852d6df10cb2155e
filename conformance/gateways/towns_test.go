package gateways

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// urlsOf returns the addresses that a server knows of another cluster.
func urlsOf(t *testing.T, n *node, cluster string) (all []string) {
	t.Helper()
	options := harness.Page(t, n.Server, "/varz")["gateway"].(map[string]any)
	list, _ := options["gateways"].([]any)
	for _, v := range list {
		if g := v.(map[string]any); g["name"] == cluster {
			urls, _ := g["urls"].([]any)
			for _, u := range urls {
				all = append(all, u.(string))
			}
		}
	}
	slices.Sort(all)
	return all
}

// A server follows the addresses of another cluster, and goes on to the next server when the one that it is linked with ends. Interest on
// any server counts, until the last one has gone.
func TestServersOfCluster(t *testing.T) {
	t.Parallel()
	for _, seats := range pairs {
		t.Run(seats[0].String()+"-"+seats[1].String(), func(t *testing.T) {
			t.Parallel()
			b1 := start(t, seats[1], "B", "b1", settings{})
			a := start(t, seats[0], "A", "a", settings{}, b1)
			awaitLinks(t, a, "B")
			b2 := start(t, seats[1], "B", "b2", settings{}, b1)
			want := []string{b1.gateway, b2.gateway}
			slices.Sort(want)
			harness.Poll(t, "the new server is known", func() bool { return slices.Equal(urlsOf(t, a, "B"), want) })

			x, y1, y2 := connect(t, a), connect(t, b1), connect(t, b2)
			first, second := harness.Subscribe(t, y1, "news", ""), harness.Subscribe(t, y2, "news", "")
			harness.Heard(t, x, y1)
			harness.Heard(t, x, y2)
			send := func(text string) {
				t.Helper()
				if err := x.Publish("news", []byte(text)); err != nil {
					t.Fatal(err)
				}
			}
			send("both")
			if err := first.Unsubscribe(); err != nil {
				t.Fatal(err)
			}
			harness.Flush(t, y1)
			harness.Heard(t, x, y1)
			send("one")
			send("end")
			if got := harness.Take(t, second); len(got) != 2 {
				t.Errorf("the second server's client has %q", got)
			}
			if err := second.Unsubscribe(); err != nil {
				t.Fatal(err)
			}
			harness.Poll(t, "nobody listens", func() bool {
				_, err := x.Request("news", nil, time.Second)
				return err == nats.ErrNoResponders
			})
			b1.Stop()
			harness.Heard(t, x, y2)
			harness.Heard(t, y2, x)
			harness.Poll(t, "the old server is forgotten", func() bool {
				page := harness.Page(t, a.Server, "/gatewayz")["inbound_gateways"].(map[string]any)
				links, _ := page["B"].([]any)
				return len(links) == 1
			})
		})
	}
}

// Members of a queue group in the own cluster have all messages. Without them, those of other clusters have them, and a group that only one
// cluster has is served there.
func TestThreeClusters(t *testing.T) {
	t.Parallel()
	for _, seats := range [][3]harness.Seat{{r, r, r}, {p, p, p}, {p, r, r}, {r, p, r}} {
		t.Run(fmt.Sprint(seats), func(t *testing.T) {
			t.Parallel()
			b := start(t, seats[1], "B", "b", settings{})
			a := start(t, seats[0], "A", "a", settings{}, b)
			c := start(t, seats[2], "C", "c", settings{}, b)
			awaitLinks(t, a, "B", "C")
			x := connect(t, a)
			var clients []*nats.Conn
			var subs []*nats.Subscription
			for _, n := range []*node{a, b, c} {
				nc := connect(t, n)
				clients, subs = append(clients, nc), append(subs, harness.Subscribe(t, nc, "work", "group"))
			}
			subs = append(subs, harness.Subscribe(t, clients[2], "work", "other"), harness.Subscribe(t, clients[1], "work", ""))
			for _, nc := range clients {
				harness.Heard(t, x, nc)
			}
			send := func() (got [5]int) {
				t.Helper()
				for range 50 {
					if err := x.Publish("work", nil); err != nil {
						t.Fatal(err)
					}
				}
				harness.Poll(t, "all messages are there", func() bool {
					all := 0
					for i, sub := range subs {
						got[i], _, _ = sub.Pending()
						all += got[i]
					}
					return all%150 == 0 && got[3] > 0 && got[3]*3 == all
				})
				return got
			}
			if got := send(); got != [5]int{50, 0, 0, 50, 50} {
				t.Errorf("members have %v messages", got)
			}
			if err := subs[0].Unsubscribe(); err != nil {
				t.Fatal(err)
			}
			harness.Flush(t, clients[0])
			subs[0] = harness.Subscribe(t, clients[0], "nothing", "")
			for _, sub := range subs[3:] {
				for range 50 {
					if _, err := sub.NextMsg(harness.Patience); err != nil {
						t.Fatal(err)
					}
				}
			}
			if got := send(); got[1]+got[2] != 50 || got[3] != 50 || got[4] != 50 {
				t.Errorf("without a member in the own cluster, others have %v messages", got)
			}
			if err := subs[1].Unsubscribe(); err != nil {
				t.Fatal(err)
			}
			harness.Poll(t, "the last cluster has the messages", func() bool {
				before, _, _ := subs[2].Pending()
				if err := x.Publish("work", nil); err != nil {
					t.Fatal(err)
				}
				harness.Heard(t, x, clients[2])
				now, _, _ := subs[2].Pending()
				return now > before
			})
		})
	}
}

// If two other clusters have members of a queue group, the one with the shorter way has all messages.
func TestNearestCluster(t *testing.T) {
	t.Parallel()
	for _, seat := range harness.Seats {
		t.Run(seat.String(), func(t *testing.T) {
			t.Parallel()
			wire := harness.NewWire(t, "", false)
			wire.Delay.Store(int64(200 * time.Millisecond))
			far := start(t, r, "B", "b", settings{gateway: fmt.Sprintf("advertise: %q", wire.Addr)})
			wire.Lead(far.gateway)
			near := start(t, r, "C", "c", settings{})
			a := start(t, seat, "A", "a", settings{gateway: "ping_interval: \"1s\", ping_max: 100"}, &node{cluster: "B", gateway: wire.Addr}, near)
			awaitLinks(t, a, "B", "C")
			x, y, z := connect(t, a), connect(t, far), connect(t, near)
			away, here := harness.Subscribe(t, y, "work", "group"), harness.Subscribe(t, z, "work", "group")
			harness.Heard(t, x, y)
			harness.Heard(t, x, z)
			send := func() (got [2]int) {
				t.Helper()
				before, _, _ := away.Pending()
				other, _, _ := here.Pending()
				for range 50 {
					if err := x.Publish("work", nil); err != nil {
						t.Fatal(err)
					}
				}
				harness.Poll(t, "all messages are there", func() bool {
					got[0], _, _ = away.Pending()
					got[1], _, _ = here.Pending()
					got[0], got[1] = got[0]-before, got[1]-other
					return got[0]+got[1] == 50
				})
				return got
			}
			// On a busy machine, a single round trip may take longer than the long way.
			harness.Poll(t, "the near cluster has all messages", func() bool { return send() == [2]int{0, 50} })
			near.Stop()
			harness.Poll(t, "the near cluster is gone", func() bool { out, _ := linked(t, a); return len(out) == 1 })
			if got := send(); got != [2]int{50, 0} {
				t.Errorf("the clusters have %v messages", got)
			}
		})
	}
}

// Users and operators hear of the connections in all clusters.
func TestConnectionsEverywhere(t *testing.T) {
	t.Parallel()
	const top = "accounts { A { users: [{user: a, password: x}] }, B { users: [{user: b, password: x}] }, SYS { users: [{user: " +
		"sys, password: x}] } }\nsystem_account: SYS"
	compare(t, settings{top: top}, func(t *testing.T, a, b *node) string {
		second := start(t, b.Seat, "B", "second", settings{top: top}, b)
		as := func(user string) nats.Option { return nats.UserInfo(user, "x") }
		sys := connect(t, a, as("sys"))
		plain, group := harness.Subscribe(t, sys, "$SYS.ACCOUNT.A.CONNECT", ""), harness.Subscribe(t, sys, "$SYS.ACCOUNT.A.CONNECT", "q")
		var out strings.Builder
		for _, n := range []*node{b, second} {
			harness.Heard(t, connect(t, n, as("sys")), sys)
			connect(t, n, as("a"), nats.Name("guest"))
			for _, sub := range []*nats.Subscription{plain, group} {
				m, err := sub.NextMsg(harness.Patience)
				if err != nil {
					t.Fatal(err)
				}
				var e struct {
					Server struct{ Name, Cluster string }
					Client struct{ Name string }
				}
				if err := json.Unmarshal(m.Data, &e); err != nil {
					t.Fatal(err)
				}
				fmt.Fprintln(&out, e.Server, e.Client)
			}
		}
		connect(t, b, as("b"))
		asker := connect(t, a, as("a"))
		var answers []string
		harness.Poll(t, "all servers answer", func() bool {
			inbox := harness.Subscribe(t, asker, nats.NewInbox(), "")
			if err := asker.PublishRequest("$SYS.REQ.ACCOUNT.PING.CONNZ", inbox.Subject, nil); err != nil {
				t.Fatal(err)
			}
			answers = nil
			for {
				m, err := inbox.NextMsg(4 * harness.Quiet)
				if err != nil {
					break
				}
				var e struct {
					Server struct{ Name string }
					Data   struct {
						Total       int
						Num         int `json:"num_connections"`
						Connections []struct{ Account string }
					}
				}
				if err := json.Unmarshal(m.Data, &e); err != nil {
					t.Fatal(err)
				}
				answers = append(answers, fmt.Sprint(e.Server.Name, e.Data.Total, e.Data.Num, e.Data.Connections))
			}
			return len(answers) == 3
		})
		slices.Sort(answers)
		return out.String() + fmt.Sprint(answers)
	})
}
