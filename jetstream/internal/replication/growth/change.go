package growth

import (
	"errors"
	"slices"

	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// Raft is the part of raft.Replica that a change uses.
type Raft interface {
	Status() raft.Status
	SetVoters([]raft.ReplicaID) error
	SetVotersByMajority([]raft.ReplicaID) error
}

// Change tracks one leadership's changes to the voters of its group. Each leadership begins with the zero value.
// Assignments are immutable, so they are compared by their addresses.
type Change struct {
	requested *assignment.Stream // raft has got its voters
	settled   *assignment.Stream // the last one for which Settle has returned true
}

// Reconcile makes raft work towards the voters of an assignment. stored is the revision in the stream's own entry.
//
// Reconcile ignores an assignment that is older than that, because it may name replicas that are deleted by now. It also waits
// for the end of a salvage, before which no other replica may lead.
func (c *Change) Reconcile(group Raft, a *assignment.Stream, self assignment.AssignedReplica, stored uint64) error {
	if stored > a.Revision || (stored == 0 && a.Salvaged) {
		return nil
	}
	voters := a.Voters()
	if leaves(a, self) {
		voters = append(voters, self.Replica)
	}
	reconcile := group.SetVoters
	if len(a.Leaving) == 0 { // no replica is removed, so nothing needs to wait for a new server that is down
		reconcile = group.SetVotersByMajority
	}
	err := reconcile(voters)
	if err == nil {
		c.requested = a
	} else if !errors.Is(err, raft.ErrNotLeader) {
		return err
	}
	return nil
}

// InFlight reports whether an assignment has a change that is not settled.
func (c *Change) InFlight(a *assignment.Stream) bool { return a.Transition != nil && c.settled != a }

// MustHandOver reports whether the leader is being removed, and all wanted replicas vote.
func (c *Change) MustHandOver(group Raft, a *assignment.Stream, self assignment.AssignedReplica) bool {
	return leaves(a, self) && c.votersCommitted(group, a)
}

// Settle returns true once for each change, when its voters are committed and the leader has applied its revision. The
// caller reports that after the next commit, so that each later leader knows the revision.
func (c *Change) Settle(group Raft, a *assignment.Stream, self assignment.AssignedReplica, applied uint64) bool {
	if leaves(a, self) || applied < a.Revision || !c.votersCommitted(group, a) {
		return false
	}
	c.settled = a
	return true
}

func (c *Change) votersCommitted(group Raft, a *assignment.Stream) bool {
	return c.InFlight(a) && c.requested == a && group.Status().Settled
}

func leaves(a *assignment.Stream, self assignment.AssignedReplica) bool {
	return !slices.Contains(a.Assigned, self)
}
