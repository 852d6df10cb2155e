package sim

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
)

// A step of a shard stores 256 messages of a flood. A publish to another stream of that shard needs a few steps, however long the flood is.
// With replicas, it also follows the entries of the flood that are under way, which are at most 768 KiB beside an active stream.
func TestQuietStreamWaitsForFewSteps(t *testing.T) {
	const flood, stepItems, steps = 12_000, 256, 16
	oneShard := func(s *node.Settings) {
		s.Shards = 1
		s.Loops = 1
		s.BufferedMsgs = 2 * flood
	}
	for _, replicas := range []int{1, 3} {
		t.Run(fmt.Sprint(replicas, " replicas"), func(t *testing.T) {
			play(t, replicas, 7, func(c *scene) {
				c.create("BUSY", "file", replicas)
				c.create("QUIET", "file", replicas)
				leader := c.nodes[0]
				if replicas > 1 {
					leader = c.leaderOf("BUSY")
					c.lead("QUIET", leader)
				}
				e, flooder := c.ear(leader, "answers"), leader.Dial(false)
				e.Publish(node.Message{To: "QUIET", Reply: "answers"})
				e.hears(time.Second, "QUIET")
				for range flood {
					flooder.Publish(node.Message{To: "BUSY", Reply: "answers", Payload: make([]byte, 500)})
				}
				e.hears(5*time.Second, "BUSY")
				e.Publish(node.Message{To: "QUIET", Reply: "answers"})
				for before := 0; ; before++ {
					m, err := e.Next(5 * time.Second)
					c.require(err == nil && before < steps*stepItems, "after %d answers for the flood: %v", before, err)
					if bytes.Contains(m.Payload, []byte("QUIET")) {
						return
					}
				}
			}, roomy, oneShard)
		})
	}
}
