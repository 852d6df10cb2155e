package readers

import (
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// Each reader ends its subscription after a few messages, while the rest of a backlog crosses the routes.
func TestReadersBehindRoutesLeaveABacklog(t *testing.T) {
	const backlog, share = 100, 3
	s := startCluster(t, harness.Peregrine)
	for _, c := range []struct {
		name, group, user string
		hops              []int // from the leader to each reader
	}{
		{"no group", "", "own", []int{1}},
		{"last member", "workers", "own", []int{1}},
		{"members on two servers", "workers", "own", []int{1, 2}},
		{"members on all servers", "workers", "own", []int{0, 1, 2}},
		{"importing members", "workers", "importer", []int{1, 2}},
	} {
		t.Run(c.name, func(t *testing.T) {
			const paused = `"pause_until":"2200-01-01T00:00:00Z"`
			q := s.newQueue(t, "interest", true, fmt.Sprintf(`%s,%s,"deliver_group":%q`, policies["explicit"], paused, c.group))
			for range backlog {
				if err := q.nc.Publish(q.name, nil); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := q.js.Publish(t.Context(), q.name, nil); err != nil {
				t.Fatal(err)
			}
			var received []delivery
			var workers []*worker
			for _, hops := range c.hops {
				server := s.servers[(q.leader+hops)%len(s.servers)]
				w := connectWorker(t, server, c.user, true, &received)
				w.Send("SUB push.%s %s first\r\nUNSUB first %d\r\n", q.name, c.group, share)
				w.flush()
				admin := nats.UserInfo("admin", "p")
				harness.Heard(t, harness.Connect(t, server, admin), harness.Connect(t, s.servers[q.leader], admin))
				workers = append(workers, w)
			}
			q.request(t, "CONSUMER.PAUSE."+q.name+".C", "")
			for _, w := range workers {
				for range share {
					w.awaitMessage("first")
				}
			}
			last := workers[0]
			last.Send("SUB push.%s %s last\r\n", q.name, c.group)
			for len(received) < 2*backlog || (missing(received) > 0 && len(received) < 20*backlog) {
				last.awaitMessage("last")
			}
			slices.SortFunc(received, func(a, b delivery) int { return a.stream - b.stream })
			wantAllInOrder(t, received)
		})
	}
}
