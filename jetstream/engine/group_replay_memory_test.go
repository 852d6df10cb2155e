package engine

import (
	"slices"
	"testing"
)

// The notes for followers point into their entry. With a large one in each group, a start would need the sum of them.
func TestReplayKeepsNoEntryInMemory(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.create(1)
	for range 3 { // a replay applies an entry when a later one tells of its commit
		c.commit(1, func(g *Group) { g.Tell([]byte("note")) })
	}
	c.agree(1)
	for _, n := range c.nodes {
		n.crash(0)
		n.open()
		told := n.replicas[1].g.content.applied.Told
		if len(told) == 0 {
			t.Fatal("the replay has not ended with a note")
		}
		if slices.ContainsFunc(told, func(note []byte) bool { return note != nil }) {
			t.Errorf("the replay has kept %q", told)
		}
	}
}
