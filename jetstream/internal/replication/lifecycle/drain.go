package lifecycle

import (
	"slices"
	"sync/atomic"
	"time"

	"peregrine/raft"
)

// Drain transfers the leadership of all groups to other servers, including leaderships won later. done is called once, on
// any goroutine, when this server leads no group that another server could take. So servers that stop together do not wait
// for each other. Any goroutine may call Drain.
func (c *Cluster) Drain(stopping bool, done func()) {
	c.stopping.Store(stopping)
	c.draining.Store(true)
	c.drained.Store(&done)
	c.Reconsider()
	c.countLeaders(0)
	c.watchDrain(&done)
}

// drainCheck is the time between two searches for a group that another server could take.
const drainCheck = 50 * time.Millisecond

// watchDrain ends the wait for done as soon as no leader has a successor.
func (c *Cluster) watchDrain(done *func()) {
	if c.drained.Load() != done {
		return
	}
	var left atomic.Int64
	var movable atomic.Bool
	left.Store(int64(len(c.shards)))
	for _, s := range c.shards {
		s.Post(func() {
			if s.canHandOver() {
				movable.Store(true)
			}
			switch {
			case left.Add(-1) > 0:
			case movable.Load():
				s.Env().After(drainCheck, func() { c.watchDrain(done) })
			case c.drained.CompareAndSwap(done, nil):
				(*done)()
			}
		})
	}
}

// canHandOver reports whether the shard leads a group with another voter that is reachable and willing to lead.
func (s *shard) canHandOver() bool {
	for _, d := range s.data {
		l := d.leaderState
		if l == nil || l.term == 0 || l.endsWithServer() {
			continue
		}
		status := l.group.Raft().Status()
		if slices.ContainsFunc(status.Followers, func(f raft.FollowerStatus) bool {
			return f.Reachable && slices.Contains(status.Members.Voters, f.Replica) &&
				!l.cluster.config.View.Unwilling(f.Replica.Server(), l.account)
		}) {
			return true
		}
	}
	return false
}

// endsWithServer reports whether this server stops, and leaves the group without a majority. A successor could then not commit its
// first entry, and would answer no gets. As a follower it answers them from its copy.
func (l *leaderState) endsWithServer() bool {
	if !l.cluster.stopping.Load() {
		return false
	}
	others, voters := l.reachableVoters()
	return 2*others <= voters
}

// Ending implements leader.Cluster.
func (r leaderPort) Ending() bool {
	view := r.cluster.config.View
	switch {
	case !view.AnyStopping():
		return false
	case !view.Stays(view.Self()):
		return true
	case r.group == nil || r.group.Raft() == nil:
		return false
	}
	voters := r.group.Raft().Status().Members.Voters
	staying := 0
	for _, voter := range voters {
		if view.Stays(voter.Server()) {
			staying++
		}
	}
	return 2*staying <= len(voters)
}

// reachableVoters returns the number of other voters that a leader reaches, and the number of all voters.
func (l *leaderState) reachableVoters() (others, voters int) {
	status := l.group.Raft().Status()
	for _, f := range status.Followers {
		if f.Reachable && slices.Contains(status.Members.Voters, f.Replica) {
			others++
		}
	}
	return others, len(status.Members.Voters)
}
