package lifecycle

import (
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/replication/overlap"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/shardtest"
	"peregrine/jetstream/internal/state/assignment"
)

// Each step of a change of the replicas stops the group for a round trip, which is long between clusters.
func TestClientsOfABusyGroupWaitLongerDuringAChange(t *testing.T) {
	f := func(name string, change *assignment.Transition, backlog int, linked bool, wait time.Duration) {
		t.Run(name, func(t *testing.T) {
			s := shardtest.New(t)
			st := s.NewStream("S", nil)
			s.Join(st, nil).Busy = true
			r := &Replica{stream: st, state: leading}
			r.wanted = &assignment.Stream{Assigned: []assignment.AssignedReplica{r.self}, Transition: change}
			r.shard, r.term, r.handover = new(Cluster).newShard(s.Host), 1, overlap.New(nil, nil)
			r.group, r.log = new(engine.Group), new(groupLog) // this group may not write
			r.turns = turns{Replica: r, timer: timers.New(&r.turns)}

			s.Publish(st, "p", "")
			const parts = 16
			for range parts {
				s.Publish(st, "", strings.Repeat("v", backlog/parts))
			}
			s.Take() // the inbox may have been full
			s.Post(func(b *host.Batch) port.Verdict {
				return b.AddPublish(st, &port.Incoming{Subject: []byte("k"), Linked: linked})
			})
			s.Host.Post(func() { s.Record("admitted: %v", r.turns.Admit()) })
			s.Want("admitted: false")
			s.Pass(wait - time.Millisecond)
			s.Want()
			s.Pass(time.Millisecond)
			if got := s.Take(); !slices.Contains(got, "p: error 10167") {
				t.Errorf("got %q after %v, want a refusal", got, wait)
			}
		})
	}
	f("no change", nil, 0, false, host.BusyTimeout)
	f("change", new(assignment.Transition), 0, true, 4*time.Second)
	f("full backlog that holds a client", new(assignment.Transition), host.BacklogMax, false, 4*time.Second)
	f("full backlog that holds a link", new(assignment.Transition), host.BacklogMax, true, host.BusyTimeout)
}
