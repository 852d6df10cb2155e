package sim

import (
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
)

// The client's server has no replica, so each get takes a route.
func TestGetsAvoidASilentServer(t *testing.T) {
	play(t, 5, 1, func(c *scene) {
		c.create("S", "file", 3)
		c.publish("S", 1, 1)
		_, members := c.settle("S")
		c.via = c.others(members...)[0]
		answering := func() map[*node.Node]bool {
			nodes := map[*node.Node]bool{}
			for range 60 {
				answer, problem := c.try(node.Message{To: "$JS.API.DIRECT.GET.S", Payload: []byte(`{"seq":1}`)}, nil)
				c.require(problem == "", "%s", problem)
				nodes[c.nodes[answer.From]] = true
			}
			return nodes
		}
		members[1].Pause(10 * time.Second)
		c.Sleep(3500 * time.Millisecond)
		c.require(len(answering()) == 2, "two replicas should answer")
		c.Sleep(10 * time.Second)
		c.require(answering()[members[1]], "the server gets no requests after its return")
	})
}
