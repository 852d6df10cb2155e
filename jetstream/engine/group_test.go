package engine

import (
	"slices"
	"testing"
	"time"

	"peregrine/jetstream/store"
)

// encrypted also sets a sync interval, which groups must not wait for.
func encrypted(c *cluster) {
	c.options.Keys = []store.Key{store.DeriveKey(store.ChaCha, "secret", "engine", "")}
	c.stream.Keys, c.stream.Compress, c.options.Log.SyncInterval = c.options.Keys, true, time.Hour
}

// storages runs a test for groups in files, in encrypted files and in memory.
func storages(t *testing.T, test func(t *testing.T, c *cluster)) {
	storagesWith(t, func(*cluster) {}, test)
}

func storagesWith(t *testing.T, also func(*cluster), test func(t *testing.T, c *cluster)) {
	for name, change := range map[string]func(*cluster){
		"files":     func(*cluster) {},
		"encrypted": encrypted,
		"memory":    func(c *cluster) { c.stream.Memory = true },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1, func(c *cluster) { change(c); also(c) })
			c.create(1)
			test(t, c)
		})
	}
}

func TestGroupFollowersEqualTheLeaderAndTakeOver(t *testing.T) {
	storages(t, func(t *testing.T, c *cluster) {
		for i := range 120 {
			if m := c.commit(1, c.anything); i%10 == 0 {
				must(t, m.g.Raft().Transfer(0))
				m.n.s.Ring()
				c.until("another leader", func() bool { return !m.g.Leads() })
			}
		}
		c.commit(1, func(g *Group) { g.Tell([]byte("hello")) })
		c.agree(1)
		for _, n := range c.nodes {
			m := n.replicas[1]
			if m.replaced > 0 || m.stopped != nil {
				t.Errorf("node %d: %d reloads, stopped by %v", n.id, m.replaced, m.stopped)
			}
			if !m.g.Leads() && !slices.Equal(m.told, []string{"hello"}) {
				t.Errorf("node %d was told %q", n.id, m.told)
			}
		}
	})
}

// G1, G2, G3: a leader without a quorum acknowledges nothing, and its checkpoint holds nothing of that.
func TestGroupReloadsWhenItsEntriesAreOverwritten(t *testing.T) {
	storages(t, func(t *testing.T, c *cluster) {
		for round := range 4 {
			for range 25 * round {
				c.commit(1, c.anything)
			}
			c.agree(1)
			old := c.leader(1)
			before, safe := old.replaced, old.g.Safe()
			old.write(func(g *Group) {
				old.n.isolate(true)
				c.publish(20, 500)(g)
				c.anything(g)
				g.wantCheckpoint()
			})
			c.until("the end of the leadership", func() bool { return !old.g.Leads() })
			if old.g.Safe() != safe || old.g.Readable() {
				t.Fatalf("without a quorum: safe %d after %d, readable %v", old.g.Safe(), safe, old.g.Readable())
			}
			c.commit(1, c.anything)
			old.n.isolate(false)
			if c.agree(1); old.replaced != before+1 || old.stopped != nil {
				t.Fatalf("%d reloads, stopped by %v", old.replaced-before, old.stopped)
			}
		}
	})
}

func TestGroupSurvivesRestartsOfAll(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.create(1)
	for round := range 6 {
		for range 20 * round {
			c.commit(1, c.anything)
		}
		c.commit(1, func(g *Group) { must(t, g.Stream().Messages.SetLimits(store.Limits{MaxMsgs: 40, IgnoreTTL: true})) })
		want := c.agree(1)
		for _, n := range c.nodes {
			if round%2 == 0 {
				n.crash(0.5)
			} else {
				n.close()
			}
		}
		for _, n := range c.nodes {
			if n.open(); !n.report.Clustered {
				t.Fatal("the report does not say that the directory has groups")
			}
		}
		if got := c.agree(1); got != want {
			t.Fatalf("round %d: %s", round, difference(want, got))
		}
	}
}
