package republish

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

const (
	floodMessages = 1600     // 100 MB
	lagMax        = 800      // messages that may be on their way to a slow stream
	wireRate      = 20 << 20 // bytes a second
)

var large = strings.Repeat("x", 64000)

// startSlow starts three servers with little memory and slow connections between them. A replicated stream is slow there.
func startSlow(t *testing.T, rate int64) *site {
	t.Setenv("GOMEMLIMIT", "128MiB")
	var wires []*harness.Wire
	for range 3 {
		w := harness.NewWire(t, "", false)
		w.Rate.Store(rate)
		wires = append(wires, w)
	}
	routes := regexp.MustCompile(`listen: "(\S+)", routes: \[.*\]`)
	return startCluster(t, "loops: 2, shards: 2", func(i int, config string) string {
		address := routes.FindStringSubmatch(config)[1]
		wires[i].Lead(address)
		return routes.ReplaceAllLiteralString(config, fmt.Sprintf(`listen: %q, advertise: %q, routes: ["nats://%s", "nats://%s"]`,
			address, wires[i].Addr, wires[(i+1)%3].Addr, wires[(i+2)%3].Addr))
	})
}

// flood publishes as fast as a server reads, and awaits no acknowledgements.
func (s *site) flood(server int, subject string, n int) {
	nc := harness.Connect(s.T, s.servers[server])
	done := make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < n && err == nil; i++ {
			err = nc.Publish(subject, fmt.Append(nil, i, large))
		}
		done <- err
	}()
	s.Cleanup(func() {
		nc.Close()
		harness.Must(s, <-done)
	})
}

// fill creates a stream on the first server that has a whole flood.
func (s *site) fill(stream string) {
	s.create(stream, 0)
	s.flood(0, stream+".x", floodMessages)
	harness.Poll(s.T, "the flood", func() bool { return s.last(stream) == floodMessages })
}

const (
	fast    = `"storage":"memory","max_msgs":10`
	reports = `"max_msgs":100,"republish":{"src":">","dest":"stored.>","headers_only":true}`
)

func TestSlowTargetSlowsItsSenders(t *testing.T) {
	direct := func(s *site) {
		s.create("A", 0, fast, republish("A.>", "B.>"))
		s.flood(0, "A.x", floodMessages)
	}
	type feed struct {
		name   string
		leader int         // of the slow stream B
		begin  func(*site) // makes the first server publish a flood to B.x
	}
	feeds := []feed{
		{"republish", 0, direct},
		{"republish to another server", 1, direct},
		{"chain", 0, func(s *site) {
			s.create("A", 0, fast, republish("A.>", "B.>"))
			s.create("FIRST", 0, fast, republish("FIRST.>", "A.>"))
			s.flood(0, "FIRST.x", floodMessages)
		}},
		{"source", 0, func(s *site) {
			s.fill("ORIGIN")
			s.create("A", 0, fast, republish("ORIGIN.>", "B.>"), `"sources":[{"name":"ORIGIN"}]`)
		}},
		{"schedules", 0, func(s *site) {
			s.create("A", 0, republish("A.due.>", "B.>"), `"storage":"memory","max_msgs_per_subject":1,"allow_msg_schedules":true`)
			s.publish("A.large", large)
			for i := range floodMessages {
				harness.Must(s, s.nc.PublishMsg(message(fmt.Sprint("A.", i), "", "Nats-Schedule: @at 2020-01-01T00:00:00Z",
					"Nats-Schedule-Target: A.due.x", "Nats-Schedule-Source: A.large")))
			}
		}},
		{"push consumer", 0, push},
		{"push consumer to another server", 1, push},
	}
	s := startSlow(t, wireRate)
	for _, f := range harness.Sample(t, feeds, len(feeds)) {
		s.run(f.name, func(s *site) {
			s.createReplicated("B", f.leader, reports)
			s.create("BYSTANDER", 0, fast)
			messages := s.listen(harness.Connect(s.T, s.servers[0]), "B.x", "stored.>")
			bystander := &site{T: s.T, nc: harness.Connect(s.T, s.servers[0])}
			f.begin(s)
			sent, stored, lag := 0, 0, 0
			for stored < floodMessages {
				if !strings.HasPrefix(s.next(messages).Subject, "stored.") {
					sent++
					lag = max(lag, sent-stored)
					continue
				}
				stored++
				if stored%200 == 0 {
					bystander.publish("BYSTANDER.x", "")
					bystander.last("A")
				}
			}
			s.Logf("the target was at most %d messages behind", lag)
			if lag > lagMax {
				s.Errorf("that is more than %d", lagMax)
			}
		})
	}
}

func push(s *site) {
	s.fill("A")
	s.api("CONSUMER.CREATE.A.C", `{"stream_name":"A","config":{"name":"C","deliver_subject":"B.x","ack_policy":"none"}}`)
}

// Two slow streams are flooded, and republish into each other.
func TestCycleDoesNotDeadlock(t *testing.T) {
	const n = floodMessages / 4
	s := startSlow(t, wireRate)
	for _, leader := range harness.Sample(t, []int{0, 1}, 2) {
		s.run(fmt.Sprint(leader+1, " leaders"), func(s *site) {
			s.createReplicated("A", 0, `"max_msgs":100`, republish("A.in.>", "B.copy.>"))
			s.createReplicated("B", leader, `"max_msgs":100`, republish("B.in.>", "A.copy.>"))
			s.flood(2, "A.in.x", n)
			s.flood(0, "B.in.x", n)
			harness.Poll(s.T, "all messages and copies", func() bool {
				return s.last("A")+s.last("B") == 4*n
			})
		})
	}
}

// Nothing can slow down the answers to a pull request whose reply subject belongs to a stream.
func TestUnpacedMessagesAreStoredOrCounted(t *testing.T) {
	s := startSlow(t, wireRate/4)
	s.createReplicated("B", 0, reports)
	s.fill("A")
	stored := s.listen(s.nc, "stored.>")
	s.api("CONSUMER.CREATE.A.C", `{"stream_name":"A","config":{"durable_name":"C","ack_policy":"none"}}`)
	harness.Must(s, s.nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.A.C", "B.x", fmt.Append(nil, floodMessages)))
	harness.Poll(t, "each message is stored or counted", func() bool { return len(stored)+s.dropped(s.servers...) == floodMessages })
	s.servers[0].Await(`> B' dropped a message .* is full`)
}
