package raft

import (
	"testing"

	"peregrine/internal/base/fields"
)

func TestUnreadEntriesNeedNoFramesForTheirCommit(t *testing.T) {
	c := newTrio(t, 1)
	c.run(1010 * ms)
	shard, leader, follower := c.members[0].shard, c.replicas[0][0], c.replicas[1][0]
	propose := func(unread bool) {
		if _, err := leader.Propose([]byte("a")); err != nil {
			t.Fatal(err)
		}
		if unread {
			leader.MarkUnread()
		}
	}
	expect := func(behind Index) {
		t.Helper()
		if leader.commit != leader.Tip() || follower.commit+behind != leader.commit {
			t.Errorf("%d of %d entries are committed, and a follower knows %d", leader.commit, leader.Tip(), follower.commit)
		}
	}

	const entries = 100 // for longer than a leader may go without its quorum
	before := shard.stats.Frames
	for range entries {
		propose(true)
		c.run(37 * ms)
	}
	if frames := shard.stats.Frames - before; frames > 2*entries+entries/5 {
		t.Errorf("%d frames for %d entries and two followers", frames, entries)
	}
	expect(1)
	c.run(200 * ms)
	expect(0)

	for _, unread := range [][]bool{{false}, {true, false}, {false, true}} {
		for _, u := range unread {
			propose(u)
		}
		c.run(10 * ms)
		if read := leader.Tip() - Index(fields.Bit(unread[len(unread)-1])); follower.commit < read {
			t.Errorf("%v: a follower knows %d of %d", unread, follower.commit, read)
		}
	}
	c.run(300 * ms)
	if leader.busy {
		t.Error("the leader does not become idle")
	}
}

func TestLacksOnlyTrustsTheEntriesOfTheNewestLeader(t *testing.T) {
	c := newTrio(t, 1)
	c.run(1010 * ms)
	leader, follower := c.replicas[0][0], c.replicas[1][0]
	index, err := leader.Propose([]byte("a"))
	if err != nil {
		t.Fatal(err)
	}
	leader.MarkUnread()
	c.run(10 * ms)
	expect := func(index Index, ignorable string, want bool) {
		t.Helper()
		if got := follower.LacksOnly(index, func(data []byte) bool { return string(data) == ignorable }); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	expect(index, "a", true)
	expect(index, "b", false)
	expect(index+1, "a", false)
	follower.raiseGoal(follower.term+1, index)
	expect(index, "a", false)
}
