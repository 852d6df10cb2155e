package sim

import (
	"fmt"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
)

// losses returns the sums of the counters of all nodes.
func (c *scene) losses() (messages, rescues uint64) {
	for _, n := range c.nodes {
		m, r := n.Losses()
		messages, rescues = messages+m, rescues+r
	}
	return messages, rescues
}

func TestBackupAfterACrashOfAllServers(t *testing.T) {
	focus(t, "backup after a crash of all", Options{faults: []fault{stepDown}, loss: restoreAfterCrash})
}

// The only server that meets the restored one has crashed, and lacks the newest messages.
func TestBackupIsRefusedByAServerThatHasCrashed(t *testing.T) {
	for _, full := range []bool{false, true} {
		play(t, 3, 1, func(c *scene) {
			c.create("S", "file", 3)
			c.publish("S", 1, 5)
			members := c.rest("S")
			good, restored, witness := members[0], members[1], members[2]
			backup := restored.Backup()
			if full {
				witness.FillDisk(0, 2*rememberTime)
			}
			c.publish("S", 6, 10)
			c.Sleep(rememberTime)
			witness.Outage(node.PowerCut, 10*time.Second)
			c.via = good
			c.publish("S", 11, 15)
			good.Outage(node.PowerCut, 40*time.Second)
			restored.Restore(backup)
			c.via = witness
			for end := c.Now() + int64(30*time.Second); c.Now() < end; c.Sleep(time.Second) {
				_, problem := c.try(numbered("S", 16), nil)
				c.require(problem != "", "replicas without the newest messages have a leader")
			}
			c.require(c.logged("directory is outdated") > 0, "the backup is accepted")
			c.publish("S", 16, 16)
			c.expect("S", 1, 16)
		}, roomy, searchable)
	}
}

func TestIdleServerDoesNotWriteItsIdentity(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 3)
		c.publish("S", 1, 5)
		c.Sleep(settleTime)
		c.nodes[0].EndAt(node.Trigger{Nth: 1, Name: "identity", Changes: true}, node.Kill)
		c.Sleep(time.Minute)
		c.require(c.nodes[0].Armed(), "the file was written")
		c.nodes[0].Disarm()
	})
}

// No server can refuse this backup, because it is newer than all that the other one has heard. The two go on without some
// messages. The third server returns to a few new entries, to many, or to so many that it needs a snapshot.
func TestContradictedReplicaMovesToQuarantine(t *testing.T) {
	for _, more := range []int{0, 3, 100} {
		for _, early := range []bool{false, true} { // the backup is from before the election, so its term is used twice
			t.Run(fmt.Sprint(more, early), func(t *testing.T) {
				play(t, 3, 3, func(c *scene) { contradict(c, more, early) }, searchable)
			})
		}
	}
}

func contradict(c *scene, more int, early bool) {
	c.create("S", "file", 3)
	c.publish("S", 1, 5)
	members := c.rest("S")
	blind, restored, good := members[0], members[1], members[2]
	for _, n := range c.nodes {
		n.Condemn()
	}
	c.network.ExpectTwoHistories()
	c.Sleep(rememberTime)
	backup := restored.Backup()
	blind.Outage(node.Kill, 20*time.Second)
	c.via = good
	c.publish("S", 6, 6)
	if !early {
		c.Sleep(time.Second)
		backup = restored.Backup()
	}
	c.publish("S", 7, 20)
	good.Outage(node.Kill, 50*time.Second)
	restored.Restore(backup)
	c.Sleep(25 * time.Second)
	c.via = blind
	c.publishMore("S", 101, 100+more)
	c.require(c.logged("directory is outdated") == 0, "the backup is refused")
	c.Sleep(40 * time.Second)
	c.quarantines(good, 20)
	_, rescues := good.Losses()
	c.require(rescues > 0 && c.logged("stream 'A > S' has committed changes that its leader contradicts") > 0, "the loss is silent")
	c.lead("S", good)
	c.publishMore("S", 300, 300)
}

func TestCountersOfLosses(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 3)
		c.create("ONE", "file", 1)
		c.endAll(node.Stop) // a stream that is opened from disk has small blocks
		c.publish("S", 1, 100)
		home := c.rest("ONE")[0]
		c.rest("S")
		c.endAll(node.Stop)
		messages, rescues := c.losses()
		c.require(messages+rescues == 0, "%d lost messages and %d rescues without a fault", messages, rescues)

		for _, n := range c.nodes {
			c.require(n.DamageAt(node.Flipped, ".blk", numbered("S", 50).Payload), "files %v", n.Files())
		}
		c.Sleep(2 * node.ScrubTime)
		messages, rescues = c.losses()
		c.require(messages == 1 && rescues == 0, "%d lost messages and %d rescues after damage in all copies", messages, rescues)

		home.Wipe()
		c.Sleep(2 * node.RecoveryTime)
		_, rescues = c.losses()
		c.require(rescues == 0, "%d rescues while a stream waits for its volume", rescues)
		c.call("STREAM.PEER.REMOVE.ONE", peer(c.name(home)), nil)
		_, rescues = c.losses()
		c.require(rescues == 1, "%d rescues after the loss of a stream with one replica", rescues)
	}, searchable)
}

// A scrub finds the first damage, and a start the second one.
func TestCountersOfLossesOnASingleServer(t *testing.T) {
	play(t, 1, 1, func(c *scene) {
		n := c.nodes[0]
		c.create("S", "file", 1)
		c.endAll(node.Stop)
		c.publish("S", 1, 100)
		c.endAll(node.Stop)
		c.require(n.DamageAt(node.Flipped, ".blk", numbered("S", 10).Payload), "files %v", n.Files())
		c.Sleep(2 * node.ScrubTime)
		messages, _ := n.Losses()
		c.require(messages == 1, "%d lost messages after a scrub", messages)

		c.endAll(node.Stop)
		n.End(node.Kill)
		c.require(n.RemoveBlockWith(numbered("S", 70).Payload), "files %v", n.Files())
		c.Sleep(node.RecoveryTime)
		var info struct{ State struct{ Messages uint64 } }
		c.call("STREAM.INFO.S", "", &info)
		messages, _ = n.Losses()
		c.require(messages > 0 && messages == 99-info.State.Messages, "%d lost messages after a start, and %d are left", messages,
			info.State.Messages)
	}, searchable)
}
