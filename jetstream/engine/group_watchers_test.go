package engine

import (
	"testing"
	"time"
)

func TestOnlyEntriesOfWatchersAreAppliedLate(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.create(1)
	leader := c.commit(1, c.publish(1, 10))
	create := func(g *Group) *ConsumerAsset {
		x, err := g.Stream().Shard().CreateConsumer(g.Stream(), []byte("c"))
		if err != nil {
			t.Fatal(err)
		}
		return x
	}
	expect := func(wantLate int, beside func(*Group)) {
		t.Helper()
		c.run(time.Second)
		leader.write(func(g *Group) {
			mark := g.Mark()
			if _, err := g.CreateWatcher([]byte("w")); err != nil || g.Mark() != mark {
				t.Errorf("the mark went from %d to %d: %v", mark, g.Mark(), err)
			}
			beside(g)
			leader.awaited = g.Mark()
			if got, want := changesOnlyConsumers(g.open), g.stored <= g.safe; got != want {
				t.Errorf("changesOnlyConsumers is %v", got)
			}
		})
		c.run(2 * time.Millisecond)
		late, index := 0, leader.g.raft.Tip()
		for _, n := range c.nodes {
			g := n.replicas[1].g
			late += int(index - g.raft.Tip())
			if !g.HasMessagesAt(index) {
				t.Error("a get has to wait")
			}
		}
		if late != wantLate || leader.g.Safe() != leader.g.Mark() {
			t.Errorf("%d late replicas, want %d; %d of %d records are safe", late, wantLate, leader.g.Safe(), leader.g.Mark())
		}
		c.agree(1)
	}
	expect(2, func(*Group) {})
	expect(0, func(g *Group) { create(g) })
	expect(0, c.publish(1, 10))
}

func TestLateNoteNeedsNoFrameForItsCommit(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.unread = true })
	c.create(1)
	leader := c.commit(1, c.publish(1, 10))
	for _, late := range []bool{true, false} {
		c.run(time.Second)
		follower := c.follower(1)
		follower.told = nil
		leader.write(func(g *Group) {
			c.publish(1, 10)(g)
			if late {
				g.TellLate([]byte("note"))
			} else {
				g.Tell([]byte("note"))
			}
		})
		c.run(0)
		if leader.g.Safe() != leader.g.Mark() || (len(follower.told) == 0) != late {
			t.Errorf("late: %v; %d of %d records are safe, and a follower has %q", late, leader.g.Safe(), leader.g.Mark(), follower.told)
		}
		c.run(time.Second)
		if len(follower.told) != 1 {
			t.Errorf("late: %v; in the end a follower has %q", late, follower.told)
		}
	}
}
