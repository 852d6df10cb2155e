package lifecycle

import (
	"testing"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// leadingAll is the balancer of server 1, which leads all streams of three servers.
type leadingAll struct {
	balancer
	t    *testing.T
	view *assignment.View
}

func newLeadingAll(t *testing.T, streams assignment.ID) *leadingAll {
	l := &leadingAll{t: t, view: assignment.NewView(1)}
	var assigned []assignment.AssignedReplica
	for server := peers.ServerID(1); server <= 3; server++ {
		l.view.SetUp(server, true)
		assigned = append(assigned, assignment.AssignedReplica{Replica: raft.NewReplicaID(server, 0)})
	}
	for id := assignment.ID(2); id < streams+2; id++ {
		s := &assignment.Stream{ID: id, Group: raft.GroupID(id), Config: new(api.StreamConfig), Assigned: assigned}
		l.view.Apply(assignment.Delta{Streams: map[assignment.ID]*assignment.Stream{id: s}})
		l.view.SetLeader(id, 1, 0, 1)
	}
	return l
}

// want runs a round for each number of new moves. With complete, all moves end before the next round.
func (l *leadingAll) want(busy, complete bool, moves ...int) {
	l.t.Helper()
	for i, want := range moves {
		if got := l.round(l.view, busy, func(assignment.ID) (exists, chosen bool) { return true, false }); got != want {
			l.t.Fatalf("round %d begins %d moves, want %d", i, got, want)
		}
		if complete {
			l.complete()
		}
	}
}

func (l *leadingAll) complete() {
	for _, m := range l.underWay {
		l.view.SetLeader(m.stream, m.to.Server(), 0, 2)
	}
}

func TestBalancingYields(t *testing.T) {
	l := newLeadingAll(t, 600)
	l.want(false, true, 1, 2, 3, 4)
	l.want(true, true, 1, 1)
	l.want(false, false, 2, 0, 0) // the moves are late
	l.complete()
	l.want(false, true, 2, 3)

	l.view.SetSlow(2, true)
	l.view.SetSlow(3, true)
	l.want(false, true, 0)
}

func TestBalancingRepeatsARefusedMove(t *testing.T) {
	l := newLeadingAll(t, 2)
	l.want(false, false, 1, 0)
	l.underWay[0].ended.Store(true)
	l.want(false, true, 1, 0, 0)
}

func TestSlowServerHasAWindowOfMoves(t *testing.T) {
	l := newLeadingAll(t, balanceMax+5)
	l.slow = true
	l.want(true, false, balanceMax, 0)
	l.complete()
	l.want(true, true, 5, 0)
}
