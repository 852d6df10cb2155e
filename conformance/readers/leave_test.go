package readers

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"peregrine/conformance/harness"
)

// cell is one kind of consumer with one way for its readers to leave.
type cell struct {
	push                     bool
	policy, retention, leave string
}

func (c cell) String() string {
	mode := "pull"
	if c.push {
		mode = "push"
	}
	return fmt.Sprintf("%s,%s,%s,%s", mode, c.policy, c.retention, c.leave)
}

// policies has the settings for each ack policy. No timeout repeats a message.
var policies = map[string]string{
	"explicit":     `"ack_policy":"explicit","max_deliver":1,"ack_wait":3600000000000,"max_ack_pending":-1`,
	"all":          `"ack_policy":"all","ack_wait":3600000000000,"max_ack_pending":-1`,
	"none":         `"ack_policy":"none"`,
	"flow_control": `"ack_policy":"flow_control","flow_control":true,"idle_heartbeat":1000000000`,
}

// cells returns all combinations that JetStream allows.
func cells() (all []cell) {
	for _, leave := range []string{"drain", "unsubscribe", "cancel", "reload"} {
		for _, retention := range []string{"limits", "interest", "workqueue"} {
			for _, policy := range []string{"explicit", "all", "none", "flow_control"} {
				if retention == "workqueue" && (policy == "all" || policy == "none") {
					continue
				}
				all = append(all, cell{true, policy, retention, leave})
				if policy != "flow_control" {
					all = append(all, cell{false, policy, retention, leave})
				}
			}
		}
	}
	return all
}

// departures returns the number of times that a reader leaves.
func (c cell) departures() int {
	if c.leave == "reload" {
		return 4
	}
	return 20
}

// run lets readers come and go, one after the other, and returns the last one. hops is 0 for readers on the leader.
func (c cell) run(t *testing.T, s *site, user string, hops int) *worker {
	var received []delivery
	random := rand.New(rand.NewPCG(harness.Seed(t), 0))
	q := s.newQueue(t, c.retention, c.push, policies[c.policy])
	server := s.servers[(q.leader+hops)%len(s.servers)]
	acks := c.policy == "explicit" || c.policy == "all"
	w := connectWorker(t, server, user, acks, &received)
	successor := connectWorker(t, server, user, acks, &received)
	next := "$JS.API.CONSUMER.MSG.NEXT."
	if user == "importer" {
		next = "next."
	}
	subscribe := func(sid string) {
		const pull = `{"batch":100000,"expires":60000000000}`
		if c.push {
			w.Send("SUB push.%s %s\r\n", q.name, sid)
		} else {
			w.Send("SUB in.%[1]s.%[2]s %[2]s\r\nPUB %[3]s%[1]s.C in.%[1]s.%[2]s %[4]d\r\n%[5]s\r\n", q.name, sid, next, len(pull), pull)
		}
	}
	for round := range c.departures() {
		sid := fmt.Sprint(round)
		subscribe(sid)
		if c.leave != "cancel" || round%2 == 0 {
			w.awaitMessage(sid)
			work(random)
		}
		switch c.leave {
		case "drain":
			w.Send("UNSUB %s\r\nPING\r\n", sid)
			w.await("PONG")
			w.ended[sid] = true
			w, successor = successor, w
		case "unsubscribe": // the next subscription follows without a round trip
			w.Send("UNSUB %s\r\n", sid)
		case "cancel": // every second reader leaves before its first message
			w.flush()
			w.Send("UNSUB %s\r\n", sid)
			w.flush()
		case "reload":
			harness.Reload(t, server, allowed, denied)
			w.await("-ERR")
			harness.Reload(t, server, denied, allowed)
		}
	}
	subscribe("last")
	for range 10 {
		w.awaitMessage("last")
	}
	return w
}

// work is a job of random length, so that a reader leaves at any moment between two publishes. A timer would fire together with the
// publisher's.
func work(random *rand.Rand) {
	end := time.Now().Add(time.Duration(random.Int64N(int64(2 * time.Millisecond))))
	for time.Now().Before(end) {
	}
}

// wantAllInOrder fails the test unless each message came once, in order, as a first delivery.
func wantAllInOrder(t *testing.T, received []delivery) {
	t.Helper()
	for i, d := range received {
		if d != (delivery{count: 1, stream: i + 1, consumer: i + 1}) {
			t.Fatalf("delivery %d is %+v, and %d messages are missing", i+1, d, missing(received))
		}
	}
}

func missing(received []delivery) int {
	seen := map[int]bool{}
	last := 0
	for _, d := range received {
		seen[d.stream] = true
		last = max(last, d.stream)
	}
	return last - len(seen)
}

func TestReaderOnTheLeaderMissesNothing(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *site{
		"one server":     func(t *testing.T) *site { return startSingle(t) },
		"16 loops":       func(t *testing.T) *site { return startSingle(t, "--loops", "16") },
		"16 threads":     func(t *testing.T) *site { t.Setenv("GOMAXPROCS", "16"); return startSingle(t, "--loops", "16") },
		"three replicas": func(t *testing.T) *site { return startCluster(t, harness.Peregrine) },
	} {
		t.Run(name, func(t *testing.T) {
			s := start(t)
			for _, user := range []string{"own", "importer"} {
				t.Run(user, func(t *testing.T) {
					for _, c := range harness.Sample(t, cells(), 9) {
						t.Run(c.String(), func(t *testing.T) { wantAllInOrder(t, *c.run(t, s, user, 0).received) })
					}
				})
			}
		})
	}
}

// With explicit acknowledgements, a message that has crossed the route in vain comes again as a first delivery.
func TestReaderBehindARouteMissesNothing(t *testing.T) {
	s := startCluster(t, harness.Peregrine)
	explicit := slices.DeleteFunc(cells(), func(c cell) bool { return c.policy != "explicit" })
	for _, user := range []string{"own", "importer"} {
		for _, c := range harness.Sample(t, explicit, 5) {
			t.Run(user+"/"+c.String(), func(t *testing.T) {
				w := c.run(t, s, user, 1)
				for limit := len(*w.received) + 5000; missing(*w.received) > 0 && len(*w.received) < limit; {
					w.awaitMessage("last")
				}
				slices.SortFunc(*w.received, func(a, b delivery) int { return a.stream - b.stream })
				wantAllInOrder(t, *w.received)
			})
		}
	}
}

func TestStockClientDrains(t *testing.T) {
	s := startSingle(t)
	for _, policy := range []string{"explicit", "all", "none"} {
		t.Run(policy, func(t *testing.T) {
			random := rand.New(rand.NewPCG(harness.Seed(t), 0))
			q := s.newQueue(t, "interest", false, policies[policy])
			consumer, err := q.js.Consumer(t.Context(), q.name, "C")
			if err != nil {
				t.Fatal(err)
			}
			var received []delivery
			for range 50 {
				messages, err := consumer.Messages()
				if err != nil {
					t.Fatal(err)
				}
				for first := true; ; first = false {
					m, err := messages.Next(jetstream.NextMaxWait(harness.Patience))
					if err == jetstream.ErrMsgIteratorClosed {
						break
					}
					if err != nil {
						t.Fatal(err)
					}
					received = append(received, parseDelivery(t, m.Reply()))
					if err := m.Ack(); err != nil {
						t.Fatal(err)
					}
					if first {
						work(random)
						messages.Drain()
					}
				}
			}
			wantAllInOrder(t, received)
		})
	}
}
