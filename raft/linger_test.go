package raft

import "testing"

func TestLazyEntriesShareAFrame(t *testing.T) {
	c := newTrio(t, 1)
	c.run(1000 * ms)
	m, r := c.members[0], c.replicas[0][0]
	must := func(_ Index, err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	step := func(wantFrames int) {
		t.Helper()
		before := m.frames
		next := m.shard.Step(c.now)
		if got := m.frames - before; got != wantFrames || m.shard.Lingering() != (got == 0) || (got == 0 && next > c.now+lingerTime) {
			t.Errorf("%d frames instead of %d; lingering: %v; next step in %v", got, wantFrames, m.shard.Lingering(), next-c.now)
		}
	}
	m.shard.Step(c.now)
	for _, end := range []func(){func() { must(r.Propose([]byte("b"))) }, m.shard.Hurry, func() { c.now += lingerTime }} {
		for range 3 {
			must(r.ProposeLazily([]byte("a")))
			step(0)
		}
		end()
		step(2)
	}
	c.run(10 * ms)
	if r.commit != r.Tip() || c.replicas[1][0].commit != r.commit {
		t.Errorf("%d of %d entries are committed, and a follower knows %d", r.commit, r.Tip(), c.replicas[1][0].commit)
	}
}

// Ticks and their probes do not send held entries.
func TestHeldEntriesOutlastTicks(t *testing.T) {
	c := newTrio(t, 1)
	c.run(1000 * ms)
	shard, leader, follower := c.members[0].shard, c.replicas[0][0], c.replicas[1][0]
	shard.Hold(true)
	index, err := leader.ProposeLazily([]byte("a"))
	if err != nil {
		t.Fatal(err)
	}
	ticks := shard.Stats().Ticks
	c.run(600 * ms)
	if ticks = shard.Stats().Ticks - ticks; ticks == 0 || follower.tail.last() >= index {
		t.Errorf("after %d ticks, a follower has entry %d of %d", ticks, follower.tail.last(), index)
	}
	shard.Hold(false)
	c.run(10 * ms)
	if leader.commit != index {
		t.Errorf("%d of %d entries are committed", leader.commit, index)
	}
}
