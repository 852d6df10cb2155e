package host

import (
	"slices"
	"sync/atomic"
	"time"

	"peregrine/raft"
)

// Drain moves all leaders of groups to other servers, and does the same with later ones. done is called once, on any
// goroutine, when this server leads no group that another server could take. So servers that stop together do not wait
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
	left.Store(int64(len(c.config.Shards)))
	for _, s := range c.config.Shards {
		s.post(func() {
			if s.canHandOver() {
				movable.Store(true)
			}
			switch {
			case left.Add(-1) > 0:
			case movable.Load():
				s.config.Env.After(drainCheck, func() { c.watchDrain(done) })
			case c.drained.CompareAndSwap(done, nil):
				(*done)()
			}
		})
	}
}

// canHandOver reports whether the shard leads a group with another voter that is reachable and willing to lead.
func (s *Shard) canHandOver() bool {
	for _, d := range s.data {
		o := d.office
		if o == nil || o.term == 0 || o.endsWithServer() {
			continue
		}
		status := o.group.Raft().Status()
		if slices.ContainsFunc(status.Followers, func(f raft.FollowerStatus) bool {
			return f.Reachable && slices.Contains(status.Members.Voters, f.Replica) && !o.cluster.config.View.Unwilling(f.Replica.Server(), o.account)
		}) {
			return true
		}
	}
	return false
}

// endsWithServer reports whether this server stops, and leaves the group without a majority. A successor could then not commit its
// first entry, and would answer no gets. As a follower it answers them from its copy.
func (o *office) endsWithServer() bool {
	if !o.cluster.stopping.Load() {
		return false
	}
	status, others := o.group.Raft().Status(), 0
	for _, f := range status.Followers {
		if f.Reachable && slices.Contains(status.Members.Voters, f.Replica) {
			others++
		}
	}
	return 2*others <= len(status.Members.Voters)
}
