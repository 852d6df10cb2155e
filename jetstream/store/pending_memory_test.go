package store

import "testing"

func TestReplayFreesTheMemoryOfASettledBacklog(t *testing.T) {
	const backlog = 60_000
	var delivered, settled ConsumerChange
	for seq := Seq(1); seq <= backlog; seq++ {
		delivered.Pending = append(delivered.Pending, PendingMessage{Stream: seq})
		settled.Settled = append(settled.Settled, seq-1)
	}
	var c ConsumerState
	c.apply(&delivered)
	c.apply(&settled)
	if _, found := c.pending.get(backlog); !found || cap(c.pending.entries) > 10 {
		t.Errorf("the last message is pending: %v; the list has room for %d", found, cap(c.pending.entries))
	}
}
