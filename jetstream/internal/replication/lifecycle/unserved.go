package lifecycle

import (
	"slices"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/raft"
)

// unserved is the application of a group without an open replica: the assignments are not known yet, the account has no
// JetStream on this server, or a later version has written the stream. The group keeps replicating. Other servers may be
// able to serve it, so this replica transfers any leadership that it wins. It backs off each time, in case no server can.
type unserved struct {
	leaderState
	data     *streamData
	attempts int

	deletions []consumerDeletion // oldest first
	led       bool               // since the last applied change
}

// The first wait lets a server that has just started receive the assignments.
const unservedWaitMin, unservedWaitMax = time.Second, 32 * time.Second

// leaveUnserved makes unserved the application of the stream's group, if it has one.
func (d *streamData) leaveUnserved(c *Cluster) {
	d.leaderState = nil
	d.unserved = nil
	if d.asset == nil || d.asset.Group() == nil {
		return
	}
	u := &unserved{cluster: c, shard: d.shard, group: d.asset.Group(), data: d}
	u.retry = timers.New(u)
	d.unserved = u
	u.group.SetApp(u)
}

// Unassigned implements engine.GroupApp.
func (u *unserved) Unassigned() bool { return true }

// Lead implements engine.GroupApp.
func (u *unserved) Lead(raft.Term) {
	u.led = true
	u.shard.ArmIn(&u.retry, min(unservedWaitMin<<min(u.attempts, 8), unservedWaitMax))
}

// Fire implements timers.Owner. It offers the leadership to the other voters in turn.
func (u *unserved) Fire() (more bool) {
	if d := u.data; d.leaderState != nil || d.asset != u.group.Stream() || u.group.Err() != nil {
		return false
	}
	status := u.group.Raft().Status()
	if status.Role != raft.Leader {
		return false
	}
	others := slices.DeleteFunc(status.Followers, func(f raft.FollowerStatus) bool {
		return !f.Reachable || !slices.Contains(status.Members.Voters, f.Replica)
	})
	if len(others) > 0 {
		_ = u.handOver(others[u.attempts%len(others)].Replica) // the timer repeats a failed attempt
	}
	u.attempts++
	u.Lead(status.Term)
	return false
}

// Follow implements engine.GroupApp.
func (u *unserved) Follow() {
	u.shard.Disarm(&u.retry)
	deletions := u.deletions
	u.deletions = nil
	for _, d := range deletions {
		d.done(api.ErrClusterNotAvail.Err())
	}
}

// Release implements engine.GroupApp.
func (u *unserved) Release(safe engine.Mark, _ raft.Round) {
	for len(u.deletions) > 0 && u.deletions[0].mark <= safe {
		d := u.deletions[0]
		u.deletions = u.deletions[1:]
		d.done(nil)
	}
}

// Applied implements engine.GroupApp. A former leader gets an empty change for its own deletions.
func (u *unserved) Applied(c engine.Change) {
	if c.Consumers || u.led {
		u.led = false
		u.data.reviewStopped()
	}
}

// Replaced implements engine.GroupApp.
func (u *unserved) Replaced() { u.data.reviewStopped() }

func (u *unserved) Proceed()      {}
func (u *unserved) Changed()      {}
func (u *unserved) Stopped(error) { u.Follow() }
