package sim

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
)

// A single server joins a cluster with its streams, and its process ends in one call of the disk after the other, from
// the start until the streams have three replicas. The cluster has a stream that clashes by name, and one that clashes by
// subjects. Without SOAK=1, only some calls are tried.
func TestCrashWhileASingleServerJoins(t *testing.T) {
	stride := 17
	if os.Getenv("SOAK") != "" {
		stride = 1
	}
	for nth, crashed := 1, true; crashed && !t.Failed(); nth += stride {
		crashed = false
		t.Run(fmt.Sprint("call ", nth), func(t *testing.T) {
			play(t, 1, 1, func(c *scene) { crashed = c.joinAndCrash(nth) || crashed })
		})
		if nth == 1 && !crashed {
			t.Error("no call of the disk has ended the process")
		}
	}
}

// joinAndCrash returns false if the joining has needed fewer calls than nth.
func (c *scene) joinAndCrash(nth int) (crashed bool) {
	r, single := c.Random(fmt.Sprint("script ", nth)), c.nodes[0]
	streams := []string{"S", "NAME", "SUBJECT"}
	for _, name := range streams {
		c.create(name, "file", 1)
		c.publish(name, 1, 10)
		c.consume(name, 1)
	}
	c.Sleep(3 * time.Second) // the sync interval
	single.Outage(virtual.Pick(r, node.Stop, node.Kill, node.PowerCut), 20*time.Second)
	c.Sleep(node.RecoveryTime)
	single.Join(3)
	for range 2 {
		member := c.network.Start(single.Settings(), node.Plants{})
		member.ListMajority(20 * time.Second) // a new cluster would wait for the single server
		c.nodes = append(c.nodes, member)
	}
	c.via = c.nodes[1]
	c.create("NAME", "file", 2)
	c.call("STREAM.CREATE.OTHER", `{"name":"OTHER","subjects":["SUBJECT"],"num_replicas":2}`, nil)
	c.require(!single.Serving(), "the cluster was founded too late")

	single.EndAt(node.Trigger{Nth: nth, Changes: true}, virtual.Pick(r, node.PowerCut, node.Kill))
	c.Sleep(20 * time.Second)
	c.insist(scaling("S", "file", 3))
	c.rest("S")
	c.demand("SERVER.UNASSIGNED.LIST", "", 2, `"reason":"`)
	c.expect("NAME", 1, 0)
	for _, name := range []string{"NAME", "OTHER"} {
		c.try(node.Message{To: "$JS.API.STREAM.DELETE." + name}, nil) // a repetition might hit the stream that has waited
	}
	c.Sleep(node.RecoveryTime)
	crashed = !single.Armed()
	single.Disarm()
	single.End(node.PowerCut)

	for _, name := range streams {
		c.publish(name, 10, 11) // the first one is a duplicate
		c.consume(name, 2)
		c.expect(name, 1, 11)
	}
	var names struct{ Streams []string }
	c.call("STREAM.NAMES", "", &names)
	c.require(slices.Equal(names.Streams, []string{"NAME", "S", "SUBJECT"}) && folders(single, "quarantine/") == 0, "%v, files %v",
		names, single.Files())
	c.demand("SERVER.UNASSIGNED.LIST", "", 3, `"streams":[]`)
	return crashed
}
