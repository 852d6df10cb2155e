package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

func playStorages(t *testing.T, count uint64, script func(c *scene, storage string)) {
	for _, storage := range []string{"file", "memory"} {
		t.Run(storage, func(t *testing.T) { play(t, 3, count, func(c *scene) { script(c, storage) }) })
	}
}

// A snapshot brings messages, removals, consumers and message ids, and the meta group's brings new and deleted streams.
func TestReplicaThatWasAwayCanLead(t *testing.T) {
	playStorages(t, 1, func(c *scene, storage string) {
		c.create("S", storage, 3)
		c.create("OLD", storage, 3)
		c.addConsumer("S", "GONE")
		c.publish("S", 1, 20)
		_, members := c.settle("S")
		c.away(time.Minute, members[2])
		c.Sleep(node.RecoveryTime) // a repeated deletion would fail
		c.publish("S", 21, 300)
		c.call("STREAM.PURGE.S", `{"seq":11}`, nil)
		c.call("STREAM.MSG.DELETE.S", `{"seq":15}`, nil)
		c.call("CONSUMER.DELETE.S.GONE", "", nil)
		c.addConsumer("S", "NEW")
		c.consume("S", 11)
		c.call("STREAM.DELETE.OLD", "", nil)
		for i := range 10 {
			c.call("STREAM.UPDATE.S", fmt.Sprintf(
				`{"name":"S","subjects":["S"],"storage":%q,"num_replicas":3,"allow_direct":true,"description":"%04000d"}`, storage, i), nil)
		}
		c.Sleep(time.Minute)
		c.lead("S", members[2])
		c.require(c.logged("S' has caught up") > 0 && c.logged("meta group has caught up") > 0, "no snapshots")
		c.publish("S", 300, 301) // the first one is a duplicate
		for _, number := range []int{12, 13, 14, 16} {
			c.consume("S", number)
		}
		var names struct{ Consumers []string }
		c.call("CONSUMER.NAMES.S", "", &names)
		info, _ := c.settle("S")
		c.require(slices.Equal(names.Consumers, []string{"D", "NEW"}) && info.State.Msgs == 290, "%v, %+v", names, info.State)
		c.require(folders(members[2], "streams/") <= 2, "files %v", members[2].Files())
	})
}

func TestInterruptedCatchUpGoesOn(t *testing.T) {
	play(t, 3, 3, func(c *scene) {
		r := c.Random("script")
		c.create("S", "file", 3)
		c.publish("S", 1, 400)
		_, members := c.settle("S")
		members[2].Wipe()
		for i := range 6 {
			members[2].EndAt(node.Trigger{Nth: r.Between(1, 12), Name: "streams", Changes: true}, node.PowerCut)
			c.Sleep(r.Duration(10*time.Millisecond, 1500*time.Millisecond))
			virtual.Pick(r, func() { c.network.BreakLinks(members[2]) }, func() { members[i%2].End(node.Kill) }, func() {})()
			c.via = members[1-i%2]
			c.publish("S", 401+i, 401+i)
		}
		members[2].Disarm()
		c.lead("S", members[2])
		c.expect("S", 1, 406)
	})
}

func TestAllDisksAreWipedInTurn(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		const streams = 50
		for i := range streams {
			c.create(fmt.Sprint("S", i), []string{"file", "memory"}[i%2], 3)
			c.publish(fmt.Sprint("S", i), 1, 2)
		}
		for _, n := range c.nodes {
			n.Wipe()
			c.Sleep(node.RecoveryTime)
		}
		c.require(c.logged("lost the majority") == 0, "a stream was not restored within %v", node.RecoveryTime)
		for i := range streams {
			c.publish(fmt.Sprint("S", i), 2, 3)
			c.consume(fmt.Sprint("S", i), 1)
		}
		c.expect("S0", 1, 3)
	})
}

func TestStreamInMemoryNeedsOneSurvivor(t *testing.T) {
	for replicas := 2; replicas <= 3; replicas++ {
		play(t, 3, 2, func(c *scene) {
			c.create("S", "memory", replicas)
			c.publish("S", 1, 30)
			for round := range 3 {
				c.consume("S", 1+round)
				_, members := c.settle("S")
				survivor := round % replicas
				for _, n := range slices.Delete(members, survivor, survivor+1) {
					n.End(node.Kill)
				}
				c.publish("S", 30+round, 31+round)
				c.expect("S", 1, 31+round)
			}
			c.require(c.logged("lost the majority") == 3, "no warning")
		})
	}
}

func TestStreamInMemoryKeepsItsConsumersThroughARestartOfAll(t *testing.T) {
	play(t, 3, 3, func(c *scene) {
		r := c.Random("script")
		c.create("S", "memory", 3)
		c.addConsumer("S", "GONE")
		c.call("CONSUMER.DELETE.S.GONE", "", nil)
		for round := range 3 {
			c.publish("S", 1, 3)
			c.consume("S", 1)
			c.expect("S", 1, 3)
			c.Sleep(3 * time.Second) // the sync interval
			for range 1 + round {    // also while the group is founded again
				for _, n := range c.nodes {
					n.End(virtual.Pick(r, node.Kill, node.Stop))
				}
				c.Sleep(r.Duration(100*time.Millisecond, 2*time.Second))
			}
			c.Sleep(node.RecoveryTime)
			info, _ := c.settle("S")
			c.require(info.State.Msgs == 0 && info.State.Consumers == 1, "%+v", info.State)
		}
	})
}

// With five servers, the meta group keeps its quorum.
func TestOutdatedReplicaWaitsForTheGoodOne(t *testing.T) {
	play(t, 5, 1, func(c *scene) {
		c.create("S", "file", 3)
		c.publish("S", 1, 5)
		_, members := c.settle("S")
		good, outdated, wiped := members[0], members[1], members[2]
		c.away(10*time.Second, outdated)
		c.publish("S", 6, 10)
		wiped.Wipe()
		c.away(40*time.Second, good)
		c.via = outdated
		for end := c.Now() + int64(35*time.Second); c.Now() < end; c.Sleep(time.Second) {
			_, problem := c.try(numbered("S", 11), nil)
			c.require(problem != "", "a replica without the newest messages leads")
		}
		c.publish("S", 11, 11)
		c.expect("S", 1, 11)
	})
}

// damage gives some replicas a damaged block, which they find after a restart.
func (c *scene) damage(nodes ...*node.Node) {
	for _, n := range nodes {
		n.End(node.Stop) // writes the blocks
	}
	c.Sleep(node.RecoveryTime)
	for _, n := range nodes {
		c.require(n.DamageLargest(), "no block in %v", n.Files())
		n.End(node.Kill)
	}
	c.Sleep(30 * time.Second) // the scrubber reads all blocks
}

// ruin makes some nodes lose the state of their streams.
func (c *scene) ruin(nodes ...*node.Node) {
	var spared []string
	for _, n := range nodes {
		spared = append(spared, n.MetaFolder())
	}
	c.halt(node.Stop, nodes...)
	for i, n := range nodes {
		c.require(n.DamageCheckpoints(spared[i]), "no checkpoint in %v", n.Files())
	}
	c.Sleep(30 * time.Second)
}

func TestDamagedReplicasAreReplaced(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		c.create("S", "file", 3)
		c.publish("S", 1, 100)
		_, members := c.settle("S")
		c.ruin(members[0])
		c.expect("S", 1, 100)
		c.require(c.logged("replaces the replica") == 1 && folders(members[0], "streams/") == 2 && folders(members[0], "quarantine/") == 0,
			"files %v", members[0].Files())

		c.away(45*time.Second, members[0]) // so the first loss is not repaired before the second one
		c.ruin(members[1:]...)
		c.publish("S", 101, 101)
		c.expect("S", 1, 101)
		for _, n := range members[1:] {
			c.require(folders(n, "streams/") == 2 && folders(n, "quarantine/") == 1, "files %v", n.Files())
		}
	})
}

func TestStreamWithoutASoundReplicaKeepsItsFiles(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 3)
		c.publish("S", 1, 100)
		c.settle("S")
		c.away(40*time.Second, c.nodes[0])
		c.away(40*time.Second, c.nodes[1])
		c.damage(c.nodes...)
		for range 2 {
			c.Sleep(20 * time.Second)
			_, problem := c.try(numbered("S", 101), nil)
			c.require(problem != "" && c.logged("all its replicas are damaged") > 0, "the stream takes messages")
			for _, n := range c.nodes {
				c.require(n.DamageLargest(), "files %v", n.Files())
				n.End(node.PowerCut)
			}
		}
		c.call("STREAM.DELETE.S", "", &struct{ Error *api.Error }{})
		c.Sleep(node.RecoveryTime)
		for _, n := range c.nodes {
			c.require(folders(n, "streams/") == 1, "files %v", n.Files())
		}
	})
}
