package engine

import "testing"

// The connection ends in the middle of a snapshot, and the stream goes on meanwhile.
func TestBrokenSnapshotGoesOnBehindItsMessages(t *testing.T) {
	storagesWith(t, forgetful, func(t *testing.T, c *cluster) {
		c.commit(1, c.publish(10, 100))
		c.agree(1)
		m := c.follower(1)
		m.n.isolate(true)
		c.commit(1, c.publish(50, 1000))
		c.slow = true
		m.n.isolate(false)
		c.until("a snapshot", func() bool { return len(c.transfers) > 0 && c.transfers[0].snapshot != nil })
		for c.slow, c.moved = false, 0; c.moved < 25_000; {
			c.step()
		}
		c.slow = true
		in := m.g.snapshotInstall
		c.until("a partial state", func() bool {
			return !in.fresh && in.unsaved == 0 && !m.g.Stream().Messages.Checkpoints().SavingPartial()
		})
		_, reached := m.g.Stream().Messages.Bounds()
		m.n.isolate(true)
		c.until("a reload", func() bool { return m.replaced > 0 })
		c.commit(1, func(g *Group) {
			must(t, g.Stream().Messages.Remove(15))
			must(t, g.Stream().Messages.Remove(reached))
		})
		c.slow, c.moved = false, 0
		m.n.isolate(false)
		c.agree(1)
		if c.moved > 35_000 || m.g.hasPartial() {
			t.Fatalf("%d bytes were moved after sequence %d; the partial state stays: %t", c.moved, reached, m.g.hasPartial())
		}
	})
}
