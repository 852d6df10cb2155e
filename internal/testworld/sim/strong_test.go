package sim

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
)

// createStrong makes the stream S with strong reads and one message. It returns the replicas, the leader first.
func (c *scene) createStrong(replicas int) []*node.Node {
	c.call("STREAM.CREATE.S", fmt.Sprintf(`{"name":"S","subjects":["S"],"num_replicas":%d,"allow_direct":true,`+
		`"metadata":{"peregrine.reads":"strong"}}`, replicas), nil)
	c.publish("S", 1, 1)
	_, members := c.settle("S")
	return members
}

// No heartbeat of the leader arrives, so no round can confirm it. The answer goes to a client on the leader's server.
func TestWitnessSparesTheRoundOfAStrongGet(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		members := c.createStrong(3)
		reader, asker := c.ear(members[0], "answer"), members[1].Dial(false)
		c.network.Delay(members[:1], members[1:], 300*time.Millisecond)
		asker.Publish(node.Message{To: "$JS.API.DIRECT.GET.S.S", Reply: "answer"})
		reader.hears(200*time.Millisecond, string(numbered("S", 1).Payload))
	})
}

// The former leader has nothing to commit, and has not resigned yet when the next one acknowledges a write. Of five replicas, one
// stays with it and is the witness for the gets of its clients.
func TestMinorityAnswersNoStrongGet(t *testing.T) {
	for _, replicas := range []int{3, 5} {
		t.Run(fmt.Sprint(replicas, " replicas"), func(t *testing.T) {
			play(t, replicas, 2, func(c *scene) {
				members := c.createStrong(replicas)
				get := node.Message{To: "$JS.API.DIRECT.GET.S.S"}
				var readers []ear
				for i, n := range members {
					reader := c.ear(n, fmt.Sprint("answer.", i))
					get.Reply = fmt.Sprint("answer.", i)
					reader.Publish(get)
					m, err := reader.Next(time.Second)
					c.require(err == nil && bytes.Equal(m.Payload, numbered("S", 1).Payload), "replica %d gets %q %q: %v", i, m.Header, m.Payload, err)
					readers = append(readers, reader)
				}
				minority := replicas / 2
				c.network.Partition(members[:minority], members[minority:], false, 10*time.Second)
				c.via = members[minority]
				c.publish("S", 2, 2)
				for i, reader := range readers[:minority] {
					get.Reply = fmt.Sprint("answer.", i)
					reader.Publish(get)
				}
				for i, reader := range readers[:minority] {
					m, _ := reader.Next(3 * time.Second)
					c.require(len(m.Payload) == 0, "replica %d gets %q after a later message was acknowledged", i, m.Payload)
				}
			})
		})
	}
}
