package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/jetstream/api"
)

func TestGrowthPrefersServersThatAreUp(t *testing.T) {
	play(t, 5, 2, func(c *scene) {
		c.create("S", "file", 1)
		c.publish("S", 1, 5)
		down := c.others(c.rest("S")...)[:2]
		for _, n := range down {
			n.Outage(node.PowerCut, 3*time.Minute)
		}
		c.Sleep(node.RecoveryTime)
		c.insist(scaling("S", "file", 3))
		c.require(!slices.ContainsFunc(c.rest("S"), func(n *node.Node) bool { return slices.Contains(down, n) }),
			"a server that is down was chosen")
		c.Sleep(3 * time.Minute)
	})
}

// A dead old replica never confirms anything, and its server deletes the files when it is back.
func TestOldPeerThatIsDownDoesNotBlockAMove(t *testing.T) {
	play(t, 0, 1, func(c *scene) {
		old, target := c.addSite("A", 3), c.addSite("B", 3)
		c.Sleep(10 * time.Second)
		c.insist(placing("CREATE", "S", "A"))
		c.publish("S", 1, 10)
		c.rest("S")
		old[2].Outage(node.PowerCut, 90*time.Second)
		c.Sleep(node.RecoveryTime)
		c.insist(placing("UPDATE", "S", "B"))
		c.expect("S", 1, 10)
		c.require(len(c.rest("S")) == 3 && !old[2].Serving(), "the move has waited for the old server")
		c.Sleep(90 * time.Second)
		c.onlyOn(target)
	})
}

func TestReplacementOfAPeerIsInTheSameCluster(t *testing.T) {
	play(t, 0, 1, func(c *scene) {
		home := c.addSite("A", 4)
		c.addSite("B", 3)
		c.Sleep(10 * time.Second)
		c.create("S", "file", 3) // in the cluster of its client, without a placement
		c.publish("S", 1, 5)
		members := c.rest("S")
		spare := c.others(members...)[0]
		c.require(slices.Contains(home, spare), "the stream is not in the first cluster")
		c.call("STREAM.PEER.REMOVE.S", peer(c.name(members[1])), nil)
		c.onlyOn([]*node.Node{members[0], members[2], spare})

		members[1].Outage(node.PowerCut, 30*time.Second) // only the other cluster has spares now
		c.Sleep(node.RecoveryTime)
		_, problem := c.try(node.Message{To: "$JS.API.STREAM.PEER.REMOVE.S", Payload: []byte(peer(c.name(members[2])))}, nil)
		c.require(strings.Contains(problem, "10075"), "%s", problem)
		c.Sleep(30 * time.Second)
		c.expect("S", 1, 5)
	})
}

// A consumer reports the number of replicas that it was given, but no more than its stream has.
func TestConsumersOfAnyNumberOfReplicasFollowAScaleDown(t *testing.T) {
	play(t, 5, 1, func(c *scene) {
		c.create("S", "file", 5)
		for _, replicas := range []int{1, 3, 5} {
			c.call(fmt.Sprint("CONSUMER.CREATE.S.C", replicas),
				fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":"C%d","ack_policy":"none","num_replicas":%[1]d}}`, replicas), nil)
		}
		c.publish("S", 1, 5)
		for i, stream := range []int{3, 1, 5} {
			c.insist(scaling("S", "file", stream))
			c.rest("S")
			c.consume("S", i+1)
			for _, replicas := range []int{1, 3, 5} {
				name := fmt.Sprint("S.C", replicas)
				m := c.call("CONSUMER.MSG.NEXT."+name, `{"batch":1,"no_wait":true}`, nil)
				c.require(string(m.Payload) == string(numbered("S", i+1).Payload), "%s delivers %s", name, m.Reply)
				var info api.ConsumerInfo
				answer := c.call("CONSUMER.INFO."+name, "", &info)
				c.require(info.Config.Replicas == replicas && len(info.Cluster.Replicas) == stream-1, "%s", answer.Payload)
			}
			c.Sleep(3 * time.Second) // a consumer without acknowledgements stores its position lazily
		}
	})
}

// The consumers of a stream with one replica end with that replica.
func TestEphemeralThatLostItsOnlyServerIsDeleted(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 1)
		c.call("CONSUMER.CREATE.S.E", `{"stream_name":"S","config":{"name":"E","inactive_threshold":3600000000000}}`, nil)
		c.removeWhileAway(c.rest("S")[0])
		c.publish("S", 1, 1)
		_, problem := c.try(node.Message{To: "$JS.API.CONSUMER.INFO.S.E"}, nil)
		c.require(strings.Contains(problem, "10014"), "%s", problem)
	})
}

// A removal without a quorum has no success. Its repetition ends it, and later ones find no such server.
func TestRemovalOfAServerWithoutAQuorum(t *testing.T) {
	play(t, 5, 2, func(c *scene) {
		c.create("S", "file", 5)
		c.publish("S", 1, 5)
		c.demand("META.LEADER.STEPDOWN", `{"placement":{"preferred":"n1"}}`, 1, `"type"`)
		for _, n := range c.nodes[2:] {
			n.ExpectRemoval()
			n.Pause(20 * time.Second)
		}
		answers := strings.Join(c.operate("SERVER.REMOVE", peer("n5"), peer("n5"), peer("n4")), "\n")
		c.require(strings.Count(answers, "10202") == 2 && !strings.Contains(answers, succeeded), "%s", answers)
		c.Sleep(20 * time.Second)
		c.demand("SERVER.REMOVE", peer("n5"), 1, "10044")
		c.require(fmt.Sprint(c.serversOf("S", 4)) == "[n1 n2 n3 n4]", "another server is removed")
		c.publish("S", 5, 6)
	})
}

// Four of five replicas lose their data while the fifth one is away. Seven servers keep the quorum of the meta group.
func TestAllReplicasButOneLoseTheirData(t *testing.T) {
	for _, storage := range []string{"file", "memory"} {
		play(t, 7, 1, func(c *scene) {
			c.create("S", storage, 5)
			c.publish("S", 1, 100)
			c.consume("S", 1)
			members := c.rest("S")
			c.away(70*time.Second, members[0])
			for _, n := range members[1:] {
				n.End(node.Stop) // writes the blocks
			}
			c.Sleep(node.RecoveryTime)
			if storage == "file" {
				for _, n := range members[1:] {
					n.End(node.Kill)
					c.require(n.RemoveBlockWith(numbered("S", 50).Payload), "files %v", n.Files())
				}
			}
			for end := c.Now() + int64(50*time.Second); c.Now() < end; c.Sleep(time.Second) {
				_, problem := c.try(numbered("S", 101), nil)
				c.require(problem != "", "a replica without the messages leads")
			}
			c.publish("S", 101, 101)
			c.consume("S", 2)
			c.expect("S", 1, 101)
		}, searchable)
	}
}

// A new replica cannot store its copy, so it does not lead while the two others are away in turn.
func TestReplicaWhoseCatchUpFailsDoesNotLead(t *testing.T) {
	play(t, 5, 1, func(c *scene) {
		c.create("S", "file", 2)
		c.publish("S", 1, 1000)
		members := c.rest("S")
		for _, n := range c.others(members...) {
			n.FillDisk(0, 50*time.Second)
		}
		c.via = members[0]
		c.demand("META.LEADER.STEPDOWN", fmt.Sprintf(`{"placement":{"preferred":%q}}`, c.name(c.via)), 1, `"type"`)
		c.insist(scaling("S", "file", 3))
		c.Sleep(node.RecoveryTime)
		before := c.logged("new stream leader")
		c.away(20*time.Second, members...)
		c.Sleep(19 * time.Second)
		c.require(c.logged("new stream leader") == before, "a replica without the data leads")
		c.Sleep(30 * time.Second)
		c.via = members[0]
		for _, n := range c.rest("S") {
			c.lead("S", n)
		}
		c.expect("S", 1, 1000)
	}, searchable)
}
