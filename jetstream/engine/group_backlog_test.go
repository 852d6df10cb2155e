package engine

import (
	"errors"
	"testing"
	"time"

	"peregrine/jetstream/commitlog"
	"peregrine/raft"
)

// floodedLeader returns a leader that has stored messages until it had to wait, and their bytes. stall runs first.
func floodedLeader(t *testing.T, size int, stall func(n *node, leads bool)) (c *cluster, m *member, bytes int) {
	c = newCluster(t, 1, func(c *cluster) {
		c.history, c.stream, c.options.Log = nil, StreamOptions{}, commitlog.Options{SettleAfter: -1}
	})
	c.create(1)
	m = c.commit(1, c.publish(1, size))
	c.run(5 * time.Second)
	for _, n := range c.nodes {
		stall(n, n == m.n)
	}
	for ; m.g.MayWrite() == nil && bytes < 6<<20; bytes += 128 << 10 {
		m.write(c.publish(128<<10/size, size))
		c.run(0)
	}
	return c, m, bytes
}

func deafFollowers(n *node, leads bool) { n.deaf = !leads }

func (c *cluster) endStalls() {
	for _, n := range c.nodes {
		n.deaf, n.frozen = false, false
		n.s.Ring()
	}
	c.run(0)
}

func TestFloodOfMiddleSizeWaitsEarly(t *testing.T) {
	f := func(size, least, most int, stall func(*node, bool)) {
		t.Helper()
		c, m, bytes := floodedLeader(t, size, stall)
		if bytes < least || bytes > most {
			t.Errorf("the leader waits after %d bytes", bytes)
		}
		before := m.proceeds
		c.endStalls()
		if err := m.g.MayWrite(); err != nil || m.proceeds == before {
			t.Errorf("%d calls of Proceed: %v", m.proceeds-before, err)
		}
	}
	f(middleSize, uncommittedMax, uncommittedMax, deafFollowers)
	f(2<<10, 3<<20, 4<<20, deafFollowers)
	f(middleSize, unwrittenMax*3/4, unwrittenMax, func(n *node, leads bool) { n.frozen = leads })
}

func TestWaitOfAFloodEnds(t *testing.T) {
	c, m, _ := floodedLeader(t, middleSize, deafFollowers)
	before := m.proceeds
	m.n.s.Ring()
	c.run(time.Duration(backlogTimeout))
	if m.proceeds == before || m.g.MayWrite() != nil {
		t.Error("the leader waits beyond the timeout")
	}
}

func TestLeaderChangesWhileAFloodWaits(t *testing.T) {
	c, m, _ := floodedLeader(t, middleSize, deafFollowers)
	m.n.isolate(true)
	c.endStalls()
	c.commit(1, c.publish(1, middleSize))
	m.n.isolate(false)
	c.until("a follower", func() bool { return errors.Is(m.g.MayWrite(), raft.ErrNotLeader) })
	c.agree(1)
	if m.g.backlog != (backlog{}) {
		t.Errorf("the next leadership would begin with %+v", m.g.backlog)
	}
}

func TestSlowCommitsAllowMoreEntries(t *testing.T) {
	_, _, bytes := floodedLeader(t, middleSize, func(n *node, leads bool) {
		deafFollowers(n, leads)
		if leads {
			later := n.c.now + int64(time.Minute)
			n.replicas[1].g.backlog.committed(proposal{at: later - 2*commitTime}, later)
		}
	})
	if bytes != 3*uncommittedMax {
		t.Errorf("the leader waits after %d bytes", bytes)
	}
}
