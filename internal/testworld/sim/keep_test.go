package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// searchable lets a scene find messages in files, and keeps the newest ones in the log.
func searchable(s *node.Settings) {
	s.Cipher, s.SyncInterval, s.LogSegments, s.Block, s.Chunk = 0, 0, 64, 8<<10, 2<<10
}

// removeOnlyReplica gives a new stream some messages, and lets the operator remove its only replica. It returns that node.
func (c *scene) removeOnlyReplica(grouped bool, last int) (home *node.Node) {
	c.create("S", "file", 1)
	if grouped {
		c.insist(node.Message{To: "$JS.API.STREAM.PEER.EVACUATE.S", Payload: []byte(peer(c.name(c.rest("S")[0])))})
		c.Sleep(node.RecoveryTime)
	}
	c.publish("S", 1, last)
	home = c.rest("S")[0]
	for _, n := range c.nodes {
		n.ExpectRemoval()
	}
	c.removeWhileAway(home)
	c.rest("S")
	return home
}

// removeWhileAway removes the only replica of the stream S. Its server is cut off meanwhile, because the data would move otherwise.
func (c *scene) removeWhileAway(home *node.Node) {
	const outage = 20 * time.Second
	c.away(outage, home)
	c.Sleep(outage / 2)
	answer := c.call("STREAM.PEER.REMOVE.S", peer(c.name(home)), nil)
	c.require(strings.Contains(string(answer.Payload), "loses all messages"), "%s", answer.Payload)
	c.Sleep(outage/2 + node.RecoveryTime)
}

// quarantines waits until a node has the messages from 1 to last in quarantine.
func (c *scene) quarantines(n *node.Node, last int) {
	c.await(func() string {
		for number := 1; number <= last; number++ {
			if !n.Holds("quarantine/", numbered("S", number).Payload) {
				return fmt.Sprintf("message %d is not in quarantine: %v", number, n.Files())
			}
		}
		return ""
	})
}

// The messages of the removed replica are only in the commit log. The power may fail while they move.
func TestQuarantineHasTheEntriesAfterTheLastCheckpoint(t *testing.T) {
	play(t, 3, 4, func(c *scene) {
		r := c.Random("script")
		home := c.removeOnlyReplica(true, 20)
		if r.Percent(50) {
			home.EndAt(node.Trigger{Nth: r.Between(1, 12), Name: virtual.Pick(r, "tail", "quarantine"), Changes: true}, node.PowerCut)
		}
		c.insist(scaling("S", "file", 3))
		c.rest("S")
		c.quarantines(home, 20)
	}, searchable)
}

// The server of a removed replica is chosen again and released while it is away, so no successor has ever caught up.
func TestReleasedServerKeepsARemovedReplica(t *testing.T) {
	for _, grouped := range []bool{true, false} {
		play(t, 3, 2, func(c *scene) {
			home := c.removeOnlyReplica(grouped, 20)
			if c.Random("script").Percent(50) {
				home.Outage(node.Kill, 30*time.Second)
			} else {
				c.away(30*time.Second, home)
			}
			c.Sleep(node.RecoveryTime)
			c.insist(scaling("S", "file", 3))
			c.insist(scaling("S", "file", 1))
			c.require(c.rest("S")[0] != home, "the stream has returned")
			c.Sleep(30 * time.Second)
			c.quarantines(home, 20)
			c.await(func() string {
				if folders(home, "streams/") > 1 {
					return fmt.Sprint("files ", home.Files())
				}
				return ""
			})
		}, searchable)
	}
}

// All replicas lack a block when they open. No replica has recorded that the last entry is committed.
func TestRescueOfAStreamReplaysTheLog(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		const filed, last = 100, 110
		restart := func() {
			for _, n := range c.nodes {
				n.End(node.Stop)
			}
			c.Sleep(node.RecoveryTime)
		}
		c.create("S", "file", 3)
		restart() // a stream that is opened from disk has small blocks
		c.publish("S", 1, filed)
		c.rest("S")
		restart()
		c.consume("S", 1)
		c.publish("S", filed+1, last)
		for _, n := range c.nodes {
			n.ExpectRemoval()
			n.End(node.Kill)
			c.require(n.RemoveBlockWith(numbered("S", filed/2).Payload), "files %v", n.Files())
		}
		c.Sleep(2 * node.RecoveryTime)
		answer := c.call("STREAM.RESCUE.S", `{"force":true}`, nil)
		c.require(strings.Contains(string(answer.Payload), fmt.Sprint("up to sequence ", last)), "%s", answer.Payload)
		c.rest("S")
		c.publish("S", last, last+1)
		c.consume("S", 2)
		info, _ := c.settle("S")
		c.require(info.State.Msgs > filed/2 && info.State.Msgs < last, "%+v", info.State)
	}, searchable)
}

// One of the two survivors loses its power just before the request, so the other one waits for it in vain.
func TestRescueOfTheMetaGroupIsGivenUpAfterFiveMinutes(t *testing.T) {
	play(t, 5, 1, func(c *scene) {
		const givenUp = "gives up the rescue"
		c.create("S", "file", 5)
		c.publish("S", 1, 5)
		c.rest("S")
		for _, n := range c.nodes[2:] {
			n.Outage(node.PowerCut, 6*time.Minute)
		}
		c.Sleep(10 * time.Second)
		c.via = c.nodes[0]
		c.nodes[1].Outage(node.PowerCut, 6*time.Minute)
		answers := c.operate("META.RESCUE", `{"quorum_needed":2}`)
		c.require(len(answers) == 1 && strings.Contains(answers[0], `"new_quorum":2`), "%v", answers)
		c.Sleep(4*time.Minute + 50*time.Second)
		c.require(c.logged(givenUp) == 0, "the rescue is given up early")
		c.Sleep(15 * time.Second)
		c.require(c.logged(givenUp) == 1, "the rescue goes on")

		c.Sleep(time.Minute) // all servers return, and none of them counts as lost
		c.nodes[1].Outage(node.PowerCut, 30*time.Second)
		c.nodes[2].Outage(node.PowerCut, 30*time.Second)
		c.create("NEW", "file", 1) // needs the votes of the first server and of two that it had given up
		c.expect("S", 1, 5)
		c.require(c.logged("is rescued")+c.logged("copies the meta state") == 0, "the rescue has had an effect")
	})
}

func TestStatusOfAChangeNamesTheFullDiskOfItsTarget(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		c.create("S", "file", 2)
		c.publish("S", 1, 1000)
		target := c.others(c.rest("S")...)[0]
		c.via = c.others(target)[0]
		c.demand("META.LEADER.STEPDOWN", fmt.Sprintf(`{"placement":{"preferred":%q}}`, c.name(c.via)), 1, `"type"`)
		target.FillDisk(0, 40*time.Second)
		c.Sleep(12 * time.Second) // an idle server measures its disk every 10 s
		c.insist(scaling("S", "file", 3))
		c.await(func() string {
			var info api.StreamInfo
			answer := c.call("STREAM.INFO.S", "", &info)
			if d := info.Cluster.Desired; d == nil || !strings.Contains(d.Status.Err, "disk is full") ||
				!strings.Contains(d.Status.Description, c.name(target)) {
				return string(answer.Payload)
			}
			return ""
		})
		c.Sleep(30 * time.Second)
		c.rest("S")
		c.lead("S", target)
		c.expect("S", 1, 1000)
	}, searchable)
}

// serversOf waits until a stream rests on n servers, and returns their names.
func (c *scene) serversOf(stream string, n int) (names []string) {
	c.await(func() string {
		var info api.StreamInfo
		answer := c.call("STREAM.INFO."+stream, "", &info)
		names = []string{info.Cluster.Leader}
		for _, p := range info.Cluster.Replicas {
			names = append(names, p.Name)
		}
		if len(names) != n || info.Cluster.Desired != nil {
			return string(answer.Payload)
		}
		return ""
	})
	slices.Sort(names)
	return names
}

// One start cannot read the files that keep the consumers of a stream in memory. The next start has them again, and the newer ones.
func TestConsumersOfAStreamInMemoryOutliveAFailedRead(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		c.create("S", "memory", 1)
		home := c.rest("S")[0]
		meta := home.MetaFolder()
		c.halt(node.Stop, home)
		files := home.Files()
		i := slices.IndexFunc(files, func(name string) bool { return strings.HasPrefix(name, "streams/") && !strings.Contains(name, meta) })
		c.require(i >= 0, "files %v", files)
		state := strings.Split(files[i], "/")[1] + "/messages/state"
		c.require(home.Damage(node.Garbled, state+".b", home.Backup()), "files %v", files) // else this copy takes the place of the other
		home.FailAt(node.Trigger{Nth: 1, Name: state + ".a", Reads: true}, node.Stop, 20*time.Second)
		c.Sleep(10 * time.Second)
		c.require(len(c.consumers("S")) == 0, "no read has failed")
		c.addConsumer("S", "E")
		c.Sleep(30 * time.Second)
		for range 2 {
			c.require(len(c.consumers("S")) == 2, "the stream has the consumers %v", c.consumers("S"))
			c.halt(node.Stop, home)
			c.Sleep(10 * time.Second)
		}
	})
}
