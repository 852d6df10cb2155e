package sim

import (
	"fmt"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
)

// Clients of all servers publish faster than the disks write. They wait on their own servers, and nothing is refused.
func TestPublishersSlowDownToTheDisks(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 3)
		_, members := c.settle("S")
		var ears []ear
		for i, n := range members {
			ears = append(ears, c.ear(n, fmt.Sprint("answers.", i)))
		}
		for _, n := range members {
			n.SlowDisk(time.Minute)
		}
		const each = 150
		for range each {
			for i, e := range ears {
				e.Publish(node.Message{To: "S", Reply: fmt.Sprint("answers.", i), Payload: make([]byte, 4<<10)})
			}
			c.Sleep(5 * time.Millisecond)
		}
		for _, e := range ears {
			for range each {
				e.hears(10*time.Second, `{"stream":"S","seq":`)
			}
		}
		_, after := c.settle("S")
		c.require(after[0] == members[0], "the leader has changed")
		c.require(c.Counts["publisher without credit"] > 0, "no server has held a publisher")
	}, func(s *node.Settings) {
		s.LogSegments, s.Segment, s.Uncommitted, s.BufferedMsgs, s.Shards = 8, 32<<10, 4<<20, 64, 1
		s.CreditDivisor = 128
	})
}
