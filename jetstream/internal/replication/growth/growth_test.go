package growth

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"peregrine/jetstream/internal/base/scripted"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// world is a leader on server 1 with its group.
type world struct {
	*scripted.Script
	conversion Conversion
	change     Change
	status     raft.Status
	refusal    error // of all calls
}

var self = assignment.AssignedReplica{Replica: raft.NewReplicaID(1, 0)}

func newWorld(t *testing.T) *world {
	w := &world{Script: scripted.New(t)}
	w.conversion = NewConversion(w, w)
	return w
}

func (w *world) CheckConvertible() error { return w.refusal }
func (w *world) Convert()                { w.Record("convert") }
func (w *world) Reconcile()              { w.conversion.Try() }
func (w *world) Status() raft.Status     { return w.status }

func (w *world) SetVoters(ids []raft.ReplicaID) error           { return w.set("all of", ids) }
func (w *world) SetVotersByMajority(ids []raft.ReplicaID) error { return w.set("most of", ids) }

func (w *world) set(how string, ids []raft.ReplicaID) error {
	for _, id := range ids {
		how += fmt.Sprintf(" %d", id.Server())
	}
	w.Record("%s", how)
	return w.refusal
}

func (w *world) reconcile(a *assignment.Stream, stored uint64) {
	if err := w.change.Reconcile(w, a, self, stored); err != nil {
		w.Record("error")
	}
}

// review records the next step of a change.
func (w *world) review(a *assignment.Stream, applied uint64) {
	if w.change.MustHandOver(w, a, self) {
		w.Record("hand over")
	}
	if w.change.Settle(w, a, self, applied) {
		w.Record("settled")
	}
}

func (w *world) wantWarning(reason string) {
	w.T.Helper()
	if got := w.Take(); len(got) != 1 || !strings.Contains(got[0], "cannot get other replicas yet: "+reason) {
		w.T.Fatalf("effects %q", got)
	}
}

// changeTo returns revision 2 of a stream that has been on server 1.
func changeTo(servers ...raft.ServerID) *assignment.Stream {
	a := &assignment.Stream{Revision: 2, Transition: &assignment.Transition{Servers: []raft.ServerID{1}}}
	for _, server := range servers {
		a.Assigned = append(a.Assigned, assignment.AssignedReplica{Replica: raft.NewReplicaID(server, 0)})
	}
	if !slices.Contains(servers, 1) {
		a.Leaving = append(a.Leaving, self)
	}
	return a
}

func TestConversionIsRepeatedUntilItsObstacleHasGone(t *testing.T) {
	w := newWorld(t)
	w.refusal = errors.New("damaged consumer")
	w.conversion.Try()
	w.wantWarning("damaged consumer")
	w.refusal = nil
	w.conversion.Try() // too early
	w.Pass(conversionRetry - 1)
	w.Want()
	w.Pass(1)
	w.Want("convert")

	w.conversion.Fail(errors.New("disk full"))
	w.wantWarning("disk full")
	if got := (Progress{Obstacle: w.conversion.Obstacle()}).awaited(); got.Type != "blocked" || got.Err != "disk full" {
		t.Errorf("the change waits for %+v", got)
	}
	w.conversion.Close()
	w.WantIdle()
}

func TestChangeSettlesOnceAfterItsVotersAndItsRevision(t *testing.T) {
	w, a := newWorld(t), changeTo(1, 2, 3)
	w.status.Settled = true // with the old voters
	w.review(a, 2)
	w.reconcile(a, 1)
	w.Want("most of 1 2 3")
	w.status.Settled = false
	w.review(a, 2)
	w.status.Settled = true
	w.review(a, 1)
	w.review(changeTo(1, 2, 4), 2)
	w.Want()
	w.review(a, 2)
	w.review(a, 2)
	w.Want("settled")
}

func TestLeaderThatLeavesVotesUntilItHandsOver(t *testing.T) {
	w, a := newWorld(t), changeTo(2, 3, 4)
	w.reconcile(a, 2)
	w.review(a, 2)
	w.Want("all of 2 3 4 1")
	w.status.Settled = true
	w.review(a, 2)
	w.Want("hand over")
}

func TestOldAssignmentsAndUnfinishedSalvagesChangeNoVoter(t *testing.T) {
	w, a := newWorld(t), changeTo(1, 2, 3)
	w.reconcile(a, 3)
	a.Salvaged = true
	w.reconcile(a, 0)
	w.Want()
	w.reconcile(a, 2)
	w.Want("most of 1 2 3")
}

func TestRefusedChangeDoesNotSettle(t *testing.T) {
	w, a := newWorld(t), changeTo(1, 2, 3)
	w.status.Settled, w.refusal = true, raft.ErrNotLeader
	w.reconcile(a, 2)
	w.refusal = raft.ErrInvalid
	w.reconcile(a, 2)
	w.review(a, 2)
	w.Want("most of 1 2 3", "most of 1 2 3", "error")
}

func TestPendingReplicas(t *testing.T) {
	a := changeTo(1, 2, 3)
	f := func(status raft.Status, want ...raft.ServerID) {
		t.Helper()
		for server := raft.ServerID(1); server <= 4; server++ {
			if got := (Progress{Wanted: a, Status: &status}).Pending(raft.NewReplicaID(server, 0)); got != slices.Contains(want, server) {
				t.Errorf("server %d: pending %v", server, got)
			}
		}
	}
	f(raft.Status{}, 2, 3) // a replica without state goes by the assignment
	f(raft.Status{Last: 5, Members: raft.Members{Voters: a.Voters()[:2]}}, 3)
}
