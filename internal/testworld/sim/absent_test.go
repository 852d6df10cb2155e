package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/jetstream/api"
)

// awaitHealthy waits until the health checks of the nodes pass.
func (c *scene) awaitHealthy(nodes ...*node.Node) {
	for _, n := range nodes {
		c.await(func() string {
			if n.Unwell() {
				return n.Name() + " is down"
			}
			return strings.Join(n.Health(), "\n")
		})
	}
}

func TestScalingWaitsOnlyForAMajority(t *testing.T) {
	for _, size := range []struct {
		from, to int
		storage  string
	}{{1, 3, "file"}, {1, 3, "memory"}, {2, 3, "file"}, {3, 5, "file"}} {
		play(t, size.to, 1, func(c *scene) {
			c.create("S", size.storage, size.from)
			c.publish("S", 1, 10)
			members := c.rest("S")
			absent := c.others(members...)[0]
			absent.Outage(node.Kill, 20*time.Second)
			c.Sleep(3 * time.Second)
			c.insist(scaling("S", size.storage, size.to))
			c.Sleep(2 * node.RecoveryTime)
			var info api.StreamInfo
			answer := c.call("STREAM.INFO.S", "", &info)
			c.require(info.Cluster.Desired == nil && strings.Count(string(answer.Payload), `"current":true`) == size.to-2, "%s", answer.Payload)
			for _, n := range c.others(absent) {
				c.require(len(n.Health()) == 0, "%s says %q", n.Name(), n.Health())
			}
			c.publish("S", 11, 12)

			if size.storage == "file" { // the absent server returns without a replica, and its vote is needed
				c.node(info.Cluster.Leader).Outage(node.Kill, 30*time.Second)
				c.publish("S", 12, 13)
				c.require(c.node(info.Cluster.Leader).Unwell(), "the stream has waited for its old leader")
			}
			c.publish("S", 12, 13)
			c.expect("S", 1, 13)
		})
	}
}

// A move keeps its old replicas while a new server is down. That does not hold up the successor of a lost replica, and is no
// fault of the other new server.
func TestLostReplicaIsReplacedWhileAMoveWaits(t *testing.T) {
	play(t, 5, 2, func(c *scene) {
		c.create("S", "file", 3)
		c.publish("S", 1, 10)
		members := c.rest("S")
		spare := c.others(members...)
		c.via = members[0]
		for _, n := range spare {
			n.SlowDisk(time.Minute) // the copy does not end before the server does
		}
		c.insist(node.Message{To: "$JS.API.STREAM.PEER.EVACUATE.S", Payload: []byte(peer(members[1].Name()))})
		var info api.StreamInfo
		c.call("STREAM.INFO.S", "", &info)
		c.require(info.Cluster.Desired != nil, "the move has ended")
		for _, n := range spare {
			n.Disarm()
			if slices.ContainsFunc(info.Cluster.Desired.Replicas, func(p *api.DesiredPeer) bool { return p.Name == n.Name() }) {
				n.Outage(node.Kill, 30*time.Second)
			}
		}
		c.Sleep(node.RecoveryTime)
		c.insist(node.Message{To: "$JS.API.STREAM.PEER.EVACUATE.S", Payload: []byte(peer(members[0].Name()))})
		members[2].Wipe()
		c.Sleep(3 * node.RecoveryTime)
		answer := c.call("STREAM.INFO.S", "", nil)
		c.require(strings.Contains(string(answer.Payload), "to come online"), "the move has not waited: %s", answer.Payload)
		for _, n := range c.nodes {
			if !n.Unwell() {
				c.require(len(n.Health()) == 0, "%s says %q", n.Name(), n.Health())
			}
		}
		c.rest("S")
		c.expect("S", 1, 10)
	})
}
