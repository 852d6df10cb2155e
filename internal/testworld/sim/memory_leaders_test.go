package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
)

const (
	// tooSmall is enough memory to follow a costly stream, but not to lead it.
	tooSmall = 8 << 20
	ample    = 512 << 20
)

func ampleMemory(s *node.Settings) { s.MemoryLimit = ample }

// createCostly creates a stream whose consumers have many filters. It takes much more memory on its leader than on a follower.
func (c *scene) createCostly(stream string, replicas int) {
	c.call("STREAM.CREATE."+stream, fmt.Sprintf(`{"name":%q,"subjects":["%[1]s.>"],"num_replicas":%d}`, stream, replicas), nil)
	for i := range 12 {
		var filters []string
		for k := range 20 {
			filters = append(filters, fmt.Sprintf(`"%s.%d.%d%s"`, stream, i, k, strings.Repeat(".t", 400)))
		}
		c.putConsumer(stream, fmt.Sprint("c", i), fmt.Sprintf(`"durable_name":"c%d","filter_subjects":[%s]`, i, strings.Join(filters, ",")))
	}
	c.settle(stream)
}

// expectCalm checks that S takes a message each second for a minute, with few elections.
func (c *scene) expectCalm() {
	const elected = "new stream leader for"
	c.require(c.logged("no memory for more replicated messages") > 0, "the test has not filled a server")
	before := c.logged(elected)
	for range 60 {
		_, problem := c.try(node.Message{To: "S.x"}, nil)
		c.require(problem == "", "%s", problem)
		c.Sleep(time.Second)
	}
	c.require(c.logged(elected)-before <= 9, "%d elections in a minute", c.logged(elected)-before)
}

// returnUntilPause gives S to n1 until that server keeps it for more than a minute.
func (c *scene) returnUntilPause() {
	for _, seconds := range []time.Duration{15, 25, 45, 3, 3} {
		c.call("STREAM.LEADER.STEPDOWN.S", `{"placement":{"preferred":"n1"}}`, nil)
		c.Sleep(seconds * time.Second)
	}
	c.require(c.leaderOf("S") == c.nodes[0], "the test has not caused a pause")
}

// The leadership of a stream that fits no leader moves rarely, and ends on the server that gets more memory.
func TestLeaderThatFitsNowhereMovesRarely(t *testing.T) {
	play(t, 3, 3, func(c *scene) {
		c.createCostly("S", 3)
		for _, n := range c.nodes {
			n.Memory().Resize(tooSmall, true)
		}
		c.Sleep(time.Second)
		c.expectCalm()

		_, members := c.settle("S")
		members[1].Memory().Resize(ample, true)
		c.Sleep(5 * time.Minute)
		_, after := c.settle("S")
		c.require(after[0] == members[1], "%s leads, and %s has the memory", c.name(after[0]), c.name(members[1]))
	}, roomy, ampleMemory)
}

// When a third server stops, the publishers need the replica of the small one. So the stream leaves it without a pause, also for
// a server that has lacked memory before its restart.
func TestLeaderWithoutMemoryLeavesWhenPublishesFail(t *testing.T) {
	f := func(name string, prepare func(c *scene, large *node.Node)) {
		t.Run(name, func(t *testing.T) {
			play(t, 3, 2, func(c *scene) {
				c.createCostly("S", 3)
				small, large, third := c.nodes[0], c.nodes[1], c.nodes[2]
				c.via = small
				c.lead("S", large)
				prepare(c, large)
				c.lead("S", large)
				small.Memory().Resize(tooSmall, true)
				c.returnUntilPause()
				third.Outage(node.Stop, 70*time.Second)
				c.Sleep(8 * time.Second)
				c.expectCalm()
				c.Sleep(10 * time.Second)
			}, roomy, ampleMemory)
		})
	}
	f("always large", func(*scene, *node.Node) {})
	f("restarted with more memory", func(c *scene, large *node.Node) {
		large.Memory().Resize(tooSmall, true)
		c.Sleep(2 * time.Second)
		large.Outage(node.Kill, time.Second)
		c.Sleep(10 * time.Second)
	})
}

// Two of five servers are too small, and two stop. The stream goes to the fifth.
func TestLeaderWithoutMemoryChoosesALargeSuccessor(t *testing.T) {
	play(t, 5, 2, func(c *scene) {
		c.createCostly("S", 5)
		c.lead("S", c.nodes[0])
		c.via = c.nodes[2]
		c.nodes[0].Memory().Resize(tooSmall, true)
		c.nodes[1].Memory().Resize(tooSmall, true)
		c.Sleep(40 * time.Second)
		for _, n := range c.nodes[3:] {
			n.Outage(node.Stop, 70*time.Second)
		}
		c.Sleep(5 * time.Second)
		c.expectCalm()
		c.Sleep(10 * time.Second)
	}, roomy, ampleMemory)
}

// One replica is down, and one is on a small server. Nothing gives that server the leadership again and again.
func TestLeadershipDoesNotReturnToASmallServer(t *testing.T) {
	t.Run("balancing", func(t *testing.T) {
		play(t, 3, 1, func(c *scene) {
			c.createCostly("S", 3)
			c.createCostly("T", 3)
			c.via = c.nodes[1]
			c.nodes[0].Memory().Resize(tooSmall, true)
			c.nodes[2].Outage(node.Stop, 90*time.Second)
			c.Sleep(20 * time.Second)
			c.expectCalm()
			c.Sleep(20 * time.Second)
		}, roomy, ampleMemory, balancing)
	})
	t.Run("cut", func(t *testing.T) {
		play(t, 5, 1, func(c *scene) {
			c.createCostly("S", 3)
			_, members := c.settle("S")
			large, small, third := members[0], members[1], members[2]
			c.via = small
			small.Memory().Resize(tooSmall, true)
			third.Outage(node.Stop, 100*time.Second)
			c.Sleep(5 * time.Second)
			c.network.Partition([]*node.Node{large}, c.others(members...)[:1], false, 90*time.Second)
			c.Sleep(25 * time.Second)
			c.expectCalm()
			c.Sleep(20 * time.Second)
		}, roomy, ampleMemory)
	})
}
