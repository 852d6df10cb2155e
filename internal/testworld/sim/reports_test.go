package sim

import (
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/jetstream/api"
)

// The consumers of an absent server count once: those of a stream that another server leads now, and those of a stream
// without a leader.
func TestAccountCountsConsumersOfAnAbsentServerOnce(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		c.create("THREE", "file", 3)
		c.create("ONE", "file", 1)
		_, single := c.settle("ONE")
		c.lead("THREE", single[0])
		counts := func(want int, nodes ...*node.Node) {
			c.Sleep(node.RecoveryTime)
			for _, c.via = range nodes {
				var info api.AccountInfo
				c.call("INFO", "", &info)
				c.require(info.Consumers == want, "%d consumers, want %d", info.Consumers, want)
			}
		}
		_, members := c.settle("THREE")
		counts(2, members...)
		c.away(time.Minute, members[0])
		counts(2, members[1:]...)
		c.call("CONSUMER.DELETE.THREE.D", "", nil)
		counts(1, members[1:]...)
		c.Sleep(time.Minute)
		counts(1, members...)
	})
}

// A new leader has no answer from an absent replica, but knows that the replica does not lack the whole log.
func TestLagOfAnAbsentReplicaAfterElections(t *testing.T) {
	const before, after = 200, 20
	play(t, 3, 2, func(c *scene) {
		c.create("S", "file", 3)
		c.publish("S", 1, before)
		_, members := c.settle("S")
		c.away(time.Hour, members[0])
		for round := range 2 {
			c.publish("S", before+round*after+1, before+(round+1)*after)
			var info api.StreamInfo
			c.call("STREAM.INFO.S", "", &info)
			for _, peer := range info.Cluster.Replicas {
				if c.node(peer.Name) == members[0] {
					c.require(!peer.Current && after <= peer.Lag && peer.Lag < 3*after, "the absent replica is %+v", *peer)
				}
			}
			c.call("STREAM.LEADER.STEPDOWN.S", "", nil)
			c.Sleep(node.RecoveryTime)
		}
	})
}
