package raft

import (
	"testing"
	"time"
)

type pausedMachine struct{ *member }

func (pausedMachine) Apply(Entry) bool { return false }

func TestCommittedEntriesOfAShardAreBounded(t *testing.T) {
	const groups, rounds, size, budget = 30, 40, 10_000, 250_000
	c := newTrio(t, groups)
	slow := c.members[2]
	slow.shard.Resize(Options{ShardBytes: budget})
	for _, r := range c.replicas[2] {
		r.machine = pausedMachine{slow}
	}
	for range rounds {
		for g := range groups {
			if _, err := c.replicas[g%3][g].Propose(make([]byte, size)); err != nil {
				t.Fatal(err)
			}
		}
		c.run(20 * ms)
	}
	if open := slow.shard.Stats().OpenBytes; open > 3*budget+groups*size {
		t.Errorf("the follower holds %d bytes", open)
	}
	for _, r := range c.replicas[2] {
		r.machine = slow
		r.Resume()
	}
	c.run(2 * time.Second)
	for g, r := range c.replicas[2] {
		if want := c.replicas[g%3][g].Tip(); r.Tip() != want {
			t.Errorf("group %d has applied %d of %d entries", g+1, r.Tip(), want)
		}
	}
}
