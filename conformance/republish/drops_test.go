package republish

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

func TestDropsAreCountedAndLogged(t *testing.T) {
	const n = 50
	s := start(t, 1, "")
	server := s.servers[0]
	f := func(stream string, prepare func(*site), send func(s *site, i int)) {
		s.run(stream, func(s *site) {
			prepare(s)
			before := s.dropped(server)
			begun := time.Now()
			for i := range n {
				send(s, i)
			}
			harness.Poll(s.T, "the count", func() bool { return s.dropped(server) >= before+n })
			line := `> ` + stream + `' (dropped a message|suppressing republish)`
			server.Await(line)
			linesMax := 2 + int(time.Since(begun)/(10*time.Second))
			if count, lines := s.dropped(server)-before, server.Log.Count(line); count != n || lines > linesMax {
				s.Errorf("%d drops are counted as %d, and logged in %d lines", n, count, lines)
			}
		})
	}
	const small = `"max_msg_size":1`
	f("CORE", func(s *site) { s.create("CORE", 0, small) }, func(s *site, _ int) {
		s.request(message("CORE.x", "gets its error"))
		harness.Must(s, s.nc.Publish("CORE.x", []byte("large")))
	})
	f("NOACK", func(s *site) { s.create("NOACK", 0, small, `"no_ack":true`) }, func(s *site, _ int) {
		harness.Must(s, s.nc.PublishRequest("NOACK.x", "inbox", []byte("large")))
	})
	f("SEALED", func(s *site) {
		s.create("SEALED", 0)
		s.api("STREAM.UPDATE.SEALED", `{"name":"SEALED","subjects":["SEALED.>"],"sealed":true}`)
	}, func(s *site, _ int) { harness.Must(s, s.nc.Publish("SEALED.x", nil)) })
	f("TARGET", func(s *site) {
		s.create("TARGET", 0, small)
		s.create("A", 0, republish("A.>", "TARGET.>"))
	}, func(s *site, _ int) { s.publish("A.x", "large") })
	f("RESERVED", func(s *site) { s.create("RESERVED", 0, republish("RESERVED.*.>", "{{wildcard(1)}}.>")) },
		func(s *site, _ int) { s.publish("RESERVED.$JS.API.INFO", "") })
	f("EVENTS", func(s *site) {
		s.api("STREAM.CREATE.EVENTS", `{"name":"EVENTS","subjects":["$JS.EVENT.ADVISORY.CONSUMER.CREATED.>"],`+small+`}`)
	}, func(s *site, _ int) { s.api("CONSUMER.CREATE.EVENTS", `{"stream_name":"EVENTS","config":{}}`) })
	f("PLANS", func(s *site) { // the schedule copies a message that is too large for the present limit
		s.create("PLANS", 0, `"allow_msg_schedules":true`)
		s.publish("PLANS.large", strings.Repeat("x", 2000))
		s.api("STREAM.UPDATE.PLANS", `{"name":"PLANS","subjects":["PLANS.>"],"allow_msg_schedules":true,"max_msg_size":1000}`)
	}, func(s *site, i int) {
		s.publish(fmt.Sprint("PLANS.", i), "", "Nats-Schedule: @at 2020-01-01T00:00:00Z", "Nats-Schedule-Target: PLANS.x",
			"Nats-Schedule-Source: PLANS.large")
	})
}

// The target loses its leader, or its majority. The copies wait for the next leader.
func TestCopiesForAStreamWithoutALeader(t *testing.T) {
	const n = 50
	for _, victims := range [][]int{{1}, {1, 2}} {
		t.Run(fmt.Sprint(len(victims), " killed"), func(t *testing.T) {
			t.Parallel()
			s := start(t, 3, "")
			s.createReplicated("B", 1, republish("B.>", "stored.>"))
			s.create("A", 0, republish("A.>", "B.>"))
			s.listen(s.nc, "B.>") // a subscriber must not hide that the stream is missing
			stored := s.listen(s.nc, "stored.>")
			s.cluster.Kill(victims...)
			harness.Poll(t, "the end of the leader's routes", func() bool {
				return !strings.Contains(fmt.Sprint(harness.Page(t, s.servers[0], "/routez")), "remote_name:n1")
			})
			for range n {
				s.publish("A.x", "")
			}
			if len(victims) > 1 {
				if _, err := s.nc.Request("B.probe", nil, time.Minute); !errors.Is(err, nats.ErrNoResponders) {
					t.Fatalf("a publish without a majority: %v", err)
				}
				s.cluster.Start(victims...)
			}
			harness.Poll(t, "each copy is stored", func() bool { return len(stored) == n })
			if dropped := s.dropped(s.servers[0]); dropped != 0 {
				t.Errorf("%d copies are counted as dropped", dropped)
			}
		})
	}
}
