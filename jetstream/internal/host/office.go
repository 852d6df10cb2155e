package host

import (
	"fmt"
	"slices"
	"time"

	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/timers"
	"peregrine/raft"
)

// office is the part that streams and the meta group share: whether this server leads a group, and the
// hand-over in lame duck mode.
type office struct {
	cluster *Cluster
	shard   *Shard
	account string        // "" for the meta group
	group   *engine.Group // nil until the group is open
	term    raft.Term     // of the present leadership; 0: the replica does not lead
	retry   timers.Timer
	retries int                           // see nextRetry
	plan    func(to raft.ReplicaID) error // prepares and begins a transfer; nil if none needs preparation
}

// drainRetry is the time between two attempts to hand a leadership over in lame duck mode.
const drainRetry = 100 * time.Millisecond

// begin records the start of a leadership.
func (o *office) begin(term raft.Term) {
	o.term, o.retry, o.retries = term, timers.New(o), 0
	o.cluster.countLeaders(1)
	o.cluster.elections.Add(1)
	if o.unwilling() || o.lacksRoom(o.cluster.config.View.Self()) {
		o.shard.armIn(&o.retry, drainRetry)
	}
}

// leave records the end of a leadership. It returns false if there was none.
func (o *office) leave() bool {
	if o.term == 0 {
		return false
	}
	o.term = 0
	o.shard.timers.Disarm(&o.retry)
	o.cluster.countLeaders(-1)
	return true
}

// handOver moves the leadership to another voter. 0 chooses the best one. The errors are those of raft.Replica.Transfer.
func (o *office) handOver(to raft.ReplicaID) error {
	if o.plan != nil {
		return o.plan(to)
	}
	return o.group.Raft().Transfer(to)
}

// bestSuccessor returns the reachable voter with the most entries whose server is willing to lead, or 0. It prefers
// servers with room.
func (o *office) bestSuccessor() raft.ReplicaID {
	if to := o.roomySuccessor(); to != 0 {
		return to
	}
	status := o.group.Raft().Status()
	var best raft.FollowerStatus
	for _, f := range status.Followers {
		if f.Reachable && f.Match > best.Match && slices.Contains(status.Members.Voters, f.Replica) && !o.cluster.config.View.Unwilling(f.Replica.Server(), o.account) {
			best = f
		}
	}
	return best.Replica
}

// drain hands the leadership over and delays campaigns, for as long as this server is unwilling or lacks room.
func (o *office) drain() {
	unwilling, full := o.unwilling(), o.lacksRoom(o.cluster.config.View.Self())
	if o.group != nil && o.group.Raft() != nil {
		o.group.Raft().SetReluctant(unwilling || full)
	}
	if o.term == 0 || !unwilling && !full {
		return
	}
	if (unwilling || o.roomySuccessor() != 0) && !o.endsWithServer() {
		_ = o.handOver(0) // no other voter may be reachable at the moment
	}
	o.shard.armIn(&o.retry, o.nextRetry())
}

// Fire implements timers.Owner.
func (o *office) Fire() (more bool) {
	o.drain()
	return false
}

// Title implements timers.Owner.
func (o *office) Title() string { return fmt.Sprintf("group %d", o.group.Spec().Group) }

// SendSnapshot implements engine.GroupApp.
func (o *office) SendSnapshot(to raft.ReplicaID) { o.cluster.config.SendSnapshot(o.group, to) }

// armIn makes a timer of a member fire after d. The caller need not be in a turn.
func (s *Shard) armIn(t *timers.Timer, d time.Duration) {
	now := s.config.Env.Now()
	s.timers.Arm(t, now+int64(d), now)
	s.engine.Ring()
}
