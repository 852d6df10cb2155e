package lifecycle

import (
	"errors"
	"slices"
	"time"

	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/replication/intake"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/raft"
)

// leaderTransfer is a planned leader change. The leader stops, commits, sends its output, and lets raft transfer. Producers
// then resend the batches that it has not served, so no publisher delays the transfer.
type leaderTransfer struct {
	replica  *Replica
	to       raft.ReplicaID
	match    raft.Index // of the successor
	movedAt  int64      // steady time of the last change of match, or of the end of a rest
	deadline int64
	resting  bool // the stream works between two attempts
	timer    timers.Timer
}

const (
	transferReview = 100 * time.Millisecond
	// A stream pauses for up to transferPatience while its successor's log makes no progress. It then resumes work for transferRest.
	transferPatience, transferRest = 2 * time.Second, 5 * time.Second
	transferTimeout                = 2 * time.Minute
	// recentTraffic is how long after a message its path still counts as in use.
	recentTraffic = time.Second
)

// transferTo begins to move the leadership to another voter. If insist is set, it replaces a transfer that is in progress.
// The errors are those of raft.Replica.Transfer.
func (r *Replica) transferTo(to raft.ReplicaID, insist bool) error {
	switch {
	case r.term == 0:
		return raft.ErrNotLeader
	case to == 0 || (r.planned != nil && !insist):
		return raft.ErrBusy
	case handoverPort{r}.IsFar(to) && !insist && r.intake.ServedWithin(recentTraffic): // the producers are still settling
		return raft.ErrBusy
	}
	r.planned.end()
	if r.needsHandover() {
		if insist {
			return r.handover.Insist(to)
		}
		return r.handover.Begin(to)
	}
	if err := r.transfer(to, true); err != nil && !(insist && errors.Is(err, raft.ErrBusy)) {
		return err
	}
	now := r.shard.Env().Now()
	t := &leaderTransfer{replica: r, to: to, movedAt: now, deadline: now + int64(transferTimeout)}
	t.timer = timers.New(t)
	r.planned = t
	r.shard.ArmIn(&t.timer, transferReview)
	return nil
}

// needsHandover reports whether unnumbered messages may be in flight. Only package overlap preserves those across a leader transfer.
func (r *Replica) needsHandover() bool {
	namespace, captures := r.stream.Handle().Account.Namespace.(port.CaptureNamespace)
	return !captures || !r.cluster.config.View.InOwnCluster(r.wanted) ||
		r.handover.Successor() != 0 || r.handover.StandsBy() || namespace.HasUncapturedLinks() || host.TookByInterest(r.stream, recentTraffic)
}

// nextLeader returns the replica to which this one is transferring its leadership, or 0.
func (r *Replica) nextLeader() raft.ReplicaID {
	if r.planned != nil {
		return r.planned.to
	}
	return r.handover.Successor()
}

// end stops the attempts. t may be nil.
func (t *leaderTransfer) end() {
	if t != nil {
		t.replica.planned = nil
		t.replica.shard.Disarm(&t.timer)
	}
}

// Title implements timers.Owner.
func (t *leaderTransfer) Title() string { return t.replica.stream.Title() }

// Fire implements timers.Owner. It retries a transfer that raft has aborted, for as long as the successor catches up.
func (t *leaderTransfer) Fire() (more bool) {
	r := t.replica
	now := r.shard.Now()
	status := r.group.Raft().Status()
	i := slices.IndexFunc(status.Followers, func(f raft.FollowerStatus) bool { return f.Replica == t.to && f.Reachable && !f.Snapshot })
	if i < 0 || now >= t.deadline || !slices.Contains(status.Members.Voters, t.to) {
		r.stream.Log().Warnf("JetStream %s keeps its leader, and cancels the hand-over: the successor is unreachable or far behind", t.Title())
		t.end()
		return false
	}
	if match := status.Followers[i].Match; match > t.match || t.resting || (match == status.Last && !r.group.Raft().Transferring()) {
		t.match = match
		t.movedAt = now
	}
	t.resting = now-t.movedAt >= int64(transferPatience)
	if t.resting {
		r.shard.ArmIn(&t.timer, transferRest)
		return false
	}
	_ = r.transfer(t.to, true) // ErrBusy while the last one runs
	r.shard.ArmIn(&t.timer, transferReview)
	return false
}

// intakePort is a replica as an intake.Replica.
type intakePort struct{ *Replica }

func (r intakePort) Values() intake.Values {
	if r.group == nil {
		return nil
	}
	return r.group
}

func (r intakePort) LeavesCluster() bool {
	to := r.handover.Successor()
	return to != 0 && handoverPort(r).IsFar(to)
}
