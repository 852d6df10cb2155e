package lifecycle

import (
	"fmt"
	"slices"
	"time"

	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/raft"
)

// leaderState is the part that streams and the meta group share: whether this server leads a group, and the
// hand-over in lame duck mode.
type leaderState struct {
	cluster *Cluster
	shard   *shard
	account string        // "" for the meta group
	group   *engine.Group // nil until the group is open
	term    raft.Term     // of the present leadership; 0: the replica does not lead
	retry   timers.Timer
	retries int      // of the leader transfer; the pause grows with them
	served  *Replica // nil if the group has no clients

	memoryTransfers transferBackoff
}

// drainRetry is the time between two attempts to hand a leadership over in lame duck mode.
const drainRetry = 100 * time.Millisecond

// begin records the start of a leadership.
func (l *leaderState) begin(term raft.Term) {
	l.term = term
	l.retry = timers.New(l)
	l.retries = 0
	l.cluster.countLeaders(1)
	l.cluster.elections.Add(1)
	if l.avoidsLeading() || l.lacksRoom(l.cluster.config.View.Self()) || l.cluster.isCut() {
		l.shard.ArmIn(&l.retry, drainRetry)
	}
}

// leave records the end of a leadership. It returns false if there was none.
func (l *leaderState) leave() bool {
	if l.term == 0 {
		return false
	}
	l.term = 0
	l.shard.Disarm(&l.retry)
	l.cluster.countLeaders(-1)
	return true
}

// handOver moves the leadership to another voter. 0 chooses the best one. The errors are those of raft.Replica.Transfer.
func (l *leaderState) handOver(to raft.ReplicaID) error {
	if l.served == nil {
		return l.group.Raft().Transfer(to)
	}
	if to == 0 && l.term != 0 {
		to = l.bestSuccessor()
	}
	return l.served.transferTo(to, false)
}

// bestSuccessor returns the reachable voter with the most entries whose server is willing to lead, or 0. It prefers
// servers with room.
func (l *leaderState) bestSuccessor() raft.ReplicaID {
	if to := l.successorWithRoom(); to != 0 {
		return to
	}
	status := l.group.Raft().Status()
	var best raft.FollowerStatus
	for _, f := range status.Followers {
		if f.Reachable && f.Match > best.Match && slices.Contains(status.Members.Voters, f.Replica) &&
			!l.cluster.config.View.Unwilling(f.Replica.Server(), l.account) {
			best = f
		}
	}
	return best.Replica
}

// drain hands the leadership over and delays campaigns, for as long as this server avoids leading, lacks room or is cut.
func (l *leaderState) drain() {
	avoidsLeading := l.avoidsLeading()
	full := l.lacksRoom(l.cluster.config.View.Self())
	if l.group != nil && l.group.Raft() != nil {
		l.group.Raft().SetReluctant(avoidsLeading || full || l.cluster.isCut())
	}
	if l.term == 0 || (!avoidsLeading && !full && !l.cluster.isCut()) {
		return
	}
	if to := l.betterConnectedSuccessor(); to != 0 && !l.endsWithServer() {
		_ = l.handOver(to) // the timer tries again
	} else if (avoidsLeading || (full && l.leavesForRoom())) && !l.endsWithServer() {
		_ = l.handOver(0) // no other voter may be reachable at the moment
	}
	l.shard.ArmIn(&l.retry, l.nextRetry())
}

// Fire implements timers.Owner.
func (l *leaderState) Fire() (more bool) {
	l.drain()
	return false
}

// Title implements timers.Owner.
func (l *leaderState) Title() string { return fmt.Sprintf("group %d", l.group.Spec().Group) }

// SendSnapshot implements engine.GroupApp.
func (l *leaderState) SendSnapshot(to raft.ReplicaID) { l.cluster.config.SendSnapshot(l.group, to) }
