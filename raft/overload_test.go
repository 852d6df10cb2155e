package raft

import (
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/tracker"
)

func (c *trio) campaigns() (n uint64) {
	for _, m := range c.members {
		n += m.shard.Stats().Campaigns
	}
	return n
}

func (c *trio) crashFirst() {
	c.members[0].down = true
	c.members[1].liveness.Closed(1)
	c.members[2].liveness.Closed(1)
}

func lacksLeader(r *Replica) bool { return r.leader.Server() < 2 }

// The work after a crash does not grow when the servers are slow, and the first group does not wait for it.
func TestElectionsOfSlowServers(t *testing.T) {
	t.Parallel()
	const groups, lost = 1500, 500
	for _, pace := range []time.Duration{ms / 2, ms} {
		c := newTrio(t, groups)
		c.run(time.Second)
		first := c.replicas[1][groups-3]
		for _, m := range c.members {
			m.pace, m.shard.options.First, m.shard.exchangeAt = pace, first.group, time.Hour
		}
		before, start := c.campaigns(), c.now
		c.crashFirst()
		for lacksLeader(first) && c.now < start+time.Minute {
			c.run(10 * ms)
		}
		firstTook := c.now - start
		for slices.ContainsFunc(c.replicas[1], lacksLeader) && c.now < start+time.Minute {
			c.run(100 * ms)
		}
		n, took := c.campaigns()-before, c.now-start
		t.Logf("%v for a message: %d campaigns in %v, the first group after %v", pace, n, took, firstTook)
		if n > lost*13/10 || took > 12*lost*pace || firstTook > took/3 {
			t.Error("that is too much")
		}
	}
}

func TestLeaderWaitsForBusyFollowers(t *testing.T) {
	c := newTrio(t, 1)
	c.run(time.Second)
	r := c.replicas[0][0]
	for _, m := range c.members[1:] {
		m.pace, m.freeAt = ms, c.now+10*time.Second
	}
	term := r.term
	index, err := r.Propose([]byte("x"))
	c.run(12 * time.Second)
	if err != nil || r.role != Leader || r.term != term || r.commit < index {
		t.Errorf("%+v, error %v", r.Status(), err)
	}
}

func TestFullFollowerGetsNoRepeats(t *testing.T) {
	c := newTrio(t, 1)
	c.run(time.Second)
	leader, follower := c.members[0].shard, c.members[1].shard
	follower.SetFull(true)
	const size = 100_000
	before := leader.Stats().Bytes
	index, err := c.replicas[0][0].Propose(make([]byte, size))
	c.run(5 * time.Second)
	if sent := leader.Stats().Bytes - before; err != nil || sent > 4*size {
		t.Errorf("%d bytes are sent, error %v", sent, err)
	}
	follower.SetFull(false)
	c.run(2 * defaultHeartbeat)
	if got := c.replicas[1][0].commit; got != index {
		t.Errorf("the follower has %d of %d entries", got, index)
	}
}

// A leader waits for a lagging follower only while its own disk is slow, too. The trio fails on a snapshot.
func TestSlowDisksCauseNoSnapshot(t *testing.T) {
	c := newTrio(t, 1)
	leader, follower, r := c.members[0], c.members[1], c.replicas[0][0]
	const size = 10_000
	leader.shard.options.WindowBytes = 100 * size
	flood := func(d time.Duration) (proposed int) {
		for end := c.now + d; c.now < end; c.run(20 * ms) {
			if r.MayPropose() == nil {
				_, _ = r.Propose(make([]byte, size))
				proposed++
			}
		}
		return proposed
	}
	leader.syncs, c.members[2].syncs = 3*defaultHeartbeat, 3*defaultHeartbeat
	follower.shard.SetFull(true)
	if n := flood(10 * time.Second); n > 100 {
		t.Errorf("%d entries are proposed", n)
	}
	follower.shard.SetFull(false)
	if n := flood(2 * time.Second); n < 50 {
		t.Errorf("%d entries are proposed when the follower has room", n)
	}

	leader.syncs, c.members[2].syncs = 0, 0
	c.run(slowDiskTicks * 2 * defaultHeartbeat)
	follower.shard.SetFull(true)
	if n := flood(1800 * ms); n != 90 {
		t.Errorf("%d entries are proposed by a leader with a fast disk", n)
	}
}

// reloadable is a machine that may get a reload.
type reloadable struct{ *member }

func (reloadable) Reload(Index) {}

// suspended is a machine that applies nothing, as during the transfer of a snapshot.
type suspended struct{ *member }

func (suspended) Apply(Entry) bool { return false }

// The third member is down, so the commit of a snapshot's state needs the leader and the snapshot's receiver.
func TestSnapshotWaitsForASlowCommit(t *testing.T) {
	const never = 2 * stalledTicksMax
	for _, test := range []struct {
		name  string
		delay func(c *trio)
		ticks int // until the leader gives up
	}{
		{"the leader's disk is slow", func(c *trio) { c.members[0].syncs = time.Hour }, never},
		{"the follower's log is full", func(c *trio) { c.members[1].shard.SetFull(true) }, stalledTicksMax},
		{"the follower must apply entries first", func(c *trio) {
			c.replicas[1][0].machine, c.members[1].shard.options.GroupBytes = suspended{c.members[1]}, 1
			_, _ = c.replicas[0][0].Propose([]byte("x"))
			c.run(time.Second)
		}, electionTicks},
	} {
		c := newTrio(t, 1)
		c.run(time.Second)
		test.delay(c)
		c.members[2].down = true
		c.members[0].liveness.Closed(3)
		r := c.replicas[0][0]
		r.machine = reloadable{c.members[0]}
		r.lead.followers[0].getsSnapshot = true
		_, err := r.Propose([]byte("x"))
		if err == nil {
			_, err = r.BeginCheckpoint()
		}
		ticks := 0
		for ; r.capturing && ticks < never; ticks++ {
			c.run(defaultHeartbeat)
		}
		if err != nil || ticks < test.ticks || ticks > test.ticks+2 {
			t.Errorf("%s: the leader has waited for %d ticks, want %d; error %v", test.name, ticks, test.ticks, err)
		}
	}
}

// A leader that was elected again can hold a state of its earlier term. Only an entry of the present term commits that.
func TestSnapshotDoesNotRelyOnAnEarlierTerm(t *testing.T) {
	c := newTrio(t, 1)
	c.run(time.Second)
	r := c.replicas[0][0]
	_, err := r.Propose([]byte("x"))
	if err == nil {
		_, err = r.BeginCheckpoint()
	}
	ls := r.lead
	ls.stalled, ls.followers[1].state = electionTicks, tracker.StateSnapshot
	ls.followers[0].match, ls.followers[0].absent = r.checkpoint, true
	inOwnTerm := ls.snapshotIsStuck(r)
	r.term++
	inLaterTerm := ls.snapshotIsStuck(r)
	if err != nil || inOwnTerm || !inLaterTerm {
		t.Errorf("stuck in the term of the state: %v, in a later term: %v; error %v", inOwnTerm, inLaterTerm, err)
	}
}
