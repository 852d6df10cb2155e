package sim

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

// readableFiles lets a script find messages in small blocks and in a log that needs no checkpoint.
func readableFiles(s *node.Settings) {
	s.Cipher, s.Block, s.Chunk, s.Segment, s.LogSegments, s.Window = 0, 8<<10, 2<<10, 256<<10, 64, 1<<20
}

// createReadable creates a stream in files. The sizes of the settings count from its first opening on.
func (c *scene) createReadable(name string, replicas int) {
	c.create(name, "file", replicas)
	c.checkpoint(name)
}

// checkpoint restarts one node after the other, so that each one writes its blocks.
func (c *scene) checkpoint(stream string) {
	for _, n := range c.nodes {
		c.settle(stream)
		n.End(node.Stop)
		c.Sleep(3 * time.Second)
	}
	c.settle(stream)
}

// expectEach checks that each replica has exactly these of the messages up to last.
func (c *scene) expectEach(stream string, last int, absent ...int) {
	info, members := c.settle(stream)
	c.require(int(info.State.Msgs) == last-len(absent) && int(info.State.LastSeq) == last, "%s has %+v, want %d without %v", stream,
		info.State, last, absent)
	for _, c.via = range members {
		for number := 1; number <= last; number++ {
			c.await(func() string {
				m, problem := c.try(node.Message{To: "$JS.API.DIRECT.GET." + stream, Payload: fmt.Appendf(nil, `{"seq":%d}`, number)}, nil)
				if slices.Contains(absent, number) && strings.Contains(problem, "404") {
					return ""
				}
				if problem == "" && (c.nodes[m.From] != c.via || !bytes.Equal(m.Payload, numbered(stream, number).Payload)) {
					return fmt.Sprintf("message %d is %s, or comes from another replica", number, m.Payload)
				}
				return problem
			})
		}
	}
	c.via = nil
}

// halt ends nodes, and keeps them down for some seconds.
func (c *scene) halt(how node.Ending, nodes ...*node.Node) {
	for _, n := range nodes {
		n.Outage(how, 8*time.Second)
	}
	c.Sleep(5 * time.Second)
}

// cutSoon plans power cuts on some nodes, which hit their next start or their repair.
func (c *scene) cutSoon(r virtual.Random) {
	for _, n := range c.nodes {
		if r.Percent(50) {
			n.EndAt(node.Trigger{Nth: r.Between(1, 40), Changes: true}, node.PowerCut)
		}
	}
}

func (c *scene) disarm() {
	for _, n := range c.nodes {
		n.Disarm()
	}
}

// Each replica loses another block with its index: while it runs, after a stop, or after a crash with entries in its log.
func TestDifferentBlocksOfAllReplicasAreFetchedAgain(t *testing.T) {
	for _, servers := range []int{3, 5} {
		play(t, servers, 4, func(c *scene) {
			r := c.Random("script")
			c.createReadable("S", servers)
			c.publish("S", 1, 50*servers)
			c.checkpoint("S")
			last := 50*servers + 10
			c.publish("S", last-9, last)
			c.call("STREAM.MSG.DELETE.S", `{"seq":21,"no_erase":true}`, nil) // the first replica needs it for its replay
			c.consume("S", 1)
			c.settle("S")
			if how := virtual.Pick(r, "", node.Stop, node.PowerCut); how == "" {
				c.Sleep(time.Minute) // the indexes leave the memory
			} else {
				c.halt(how, c.nodes...)
			}
			for i, n := range c.nodes {
				how := virtual.Pick(r, node.Missing, node.Truncated, node.Garbled, node.Stale)
				c.require(n.DamageAt(how, ".blk", numbered("S", 20+50*i).Payload), "files %v", n.Files())
			}
			c.cutSoon(r)
			c.Sleep(node.ScrubTime)
			c.disarm()
			c.publish("S", last+1, last+1)
			c.Sleep(2 * node.ScrubTime)
			c.expectEach("S", last+1, 21)
			c.consume("S", 2)
			c.require(c.logged("replaces the replica") == 0 && c.logged("has lost")-c.logged("has lost its") == 0, "a replica or a message was lost")

			fetched := c.logged("whose block is damaged")
			c.halt(node.PowerCut, c.nodes...)
			c.Sleep(node.ScrubTime)
			c.expectEach("S", last+1, 21)
			c.require(fetched >= servers && c.logged("whose block is damaged") == fetched, "the repair is not on disk")
		}, readableFiles)
	}
}

// The others have removed the messages of the block since, so the replica cannot replay its log.
func TestReplicaWhoseBlockNobodyHasIsReplaced(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		c.createReadable("S", 3)
		c.publish("S", 1, 100)
		c.settle("S")
		c.nodes[0].Outage(node.Stop, 30*time.Second)
		c.Sleep(5 * time.Second)
		c.call("STREAM.PURGE.S", `{"seq":90}`, nil)
		c.require(c.nodes[0].DamageAt(node.Missing, ".blk", numbered("S", 20).Payload), "no block")
		c.Sleep(30 * time.Second)
		c.expect("S", 90, 100)
		c.require(c.logged("replaces the replica") == 1, "the replica was not replaced")
	}, readableFiles)
}

// rescue waits until a stream is offline, and forces its rescue.
func (c *scene) rescue(stream string) {
	for _, n := range c.nodes {
		n.ExpectRemoval()
	}
	c.await(func() string {
		answer, _ := c.try(node.Message{To: "$JS.API.STREAM.RESCUE." + stream, Payload: []byte(`{"force":true}`)}, nil)
		if !bytes.Contains(answer.Payload, []byte("fill its gaps")) {
			return "the rescue answers: " + string(answer.Payload)
		}
		return ""
	})
}

// Two replicas wait for a block that only the stopped third one has, until another stream fills their commit logs.
// The third one lacks a different block, so the stream needs a rescue, which loses nothing.
func TestRescueAfterAFullLogHasEndedTheRepair(t *testing.T) {
	smallLog := func(s *node.Settings) { s.Segment, s.LogSegments = 32<<10, 3 }
	play(t, 3, 3, func(c *scene) {
		c.createReadable("S", 3)
		c.create("T", "file", 3)
		c.publish("S", 1, 150)
		c.checkpoint("S")
		c.publish("S", 151, 155) // each replica needs its log for these
		c.settle("S")
		c.nodes[2].EndUntilRestart(node.Kill)
		c.halt(node.Kill, c.nodes[:2]...)
		for i, number := range []int{20, 20, 120} {
			n := c.nodes[i]
			c.require(n.DamageAt(node.Missing, ".blk", numbered("S", number).Payload), "files %v", n.Files())
		}
		c.Sleep(10 * time.Second)
		c.publish("T", 1, 1000)
		c.require(c.logged("replaces the replica") == 2, "the two replicas have not given up their repair")
		c.nodes[2].Restart()
		c.rescue("S")
		c.expectEach("S", 155)
		c.expect("T", 1, 1000)
	}, readableFiles, smallLog)
}

// The log of each replica is damaged in another place, and one message is damaged in all of them. Some replicas lose a
// block, too. The rescue loses only that message, and names it.
func TestRescueMergesTheLogsOfAllReplicas(t *testing.T) {
	for _, servers := range []int{3, 5} {
		play(t, servers, 4, func(c *scene) {
			r := c.Random("script")
			const stored, everywhere, last = 120, 190, 200
			c.createReadable("S", servers)
			c.publish("S", 1, stored)
			c.checkpoint("S")
			c.consume("S", 1)
			c.publish("S", stored+1, everywhere)
			c.call("STREAM.MSG.DELETE.S", `{"seq":131,"no_erase":true}`, nil)
			c.call("CONSUMER.MSG.NEXT.S.D", `{"batch":1,"no_wait":true}`, nil) // it stays pending
			for number := everywhere + 1; number <= last; number++ {           // the meta group vouches for its records meanwhile
				c.Sleep(150 * time.Millisecond)
				c.publish("S", number, number)
			}
			c.halt(node.Kill, c.nodes...)
			for i, n := range c.nodes {
				for _, number := range []int{130 + 10*i, everywhere} {
					c.require(n.DamageAt(node.Flipped, ".log", numbered("S", number).Payload), "message %d is not in the log", number)
				}
				if i%2 == 0 && r.Percent(70) {
					n.DamageAt(virtual.Pick(r, node.Missing, node.Truncated), ".blk", numbered("S", 10+25*i).Payload)
				}
			}
			c.rescue("S")
			c.Sleep(r.Duration(time.Microsecond, 20*time.Millisecond))
			virtual.Pick(r, c.nodes...).Outage(node.PowerCut, r.Duration(time.Microsecond, 20*time.Second))
			c.cutSoon(r)
			c.Sleep(30 * time.Second)
			c.disarm()
			c.expectEach("S", last, 131, everywhere)
			c.require(c.logged("they are damaged on all replicas") == c.logged("has lost 1 messages between the sequences 190 and 190") &&
				c.logged("they are damaged on all replicas") > 0, "the loss is not reported exactly")
			var info api.ConsumerInfo
			c.call("CONSUMER.INFO.S.D", "", &info)
			c.require(info.AckFloor.Stream == 1, "the consumer has %+v", info.AckFloor)
			c.consume("S", 2)
		}, readableFiles)
	}
}

// A former leader has more messages than the others, but they were never committed.
func TestRescuePrefersTheNewestLog(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		c.createReadable("S", 3)
		c.publish("S", 1, 100)
		c.checkpoint("S")
		_, members := c.settle("S")
		c.via = members[0]
		c.publish("S", 100, 100)
		c.away(10*time.Second, members[0])
		for number := range 10 {
			c.conns[members[0]].Publish(numbered("S", 1000+number))
		}
		c.Sleep(100 * time.Millisecond)
		members[0].Outage(node.Kill, 20*time.Second)
		c.publish("S", 101, 103)
		for _, n := range members[1:] {
			n.Outage(node.Kill, 20*time.Second)
		}
		c.Sleep(time.Second)
		for _, n := range c.nodes {
			c.require(n.DamageAt(node.Missing, ".blk", numbered("S", 50).Payload), "no block")
		}
		c.require(members[0].Holds("log", numbered("S", 1005).Payload), "the former leader has no further messages")
		c.via = nil
		c.rescue("S")
		c.settle("S")
		for number := 101; number <= 103; number++ {
			m := c.call("DIRECT.GET.S", fmt.Sprintf(`{"seq":%d}`, number), nil)
			c.require(bytes.Equal(m.Payload, numbered("S", number).Payload), "message %d is %s", number, m.Payload)
		}
	}, readableFiles)
}

// The only copy of a block is on a server that is down. The others wait for it, and keep what they have acknowledged meanwhile.
func TestReplicasWaitForTheServerWithTheirBlock(t *testing.T) {
	play(t, 3, 4, func(c *scene) {
		c.createReadable("S", 3)
		c.publish("S", 1, 100)
		c.checkpoint("S")
		_, members := c.settle("S")
		c.via = members[0]
		c.Sleep(time.Minute) // the indexes leave the memory
		away := 2*node.ScrubTime + time.Minute
		members[2].Outage(node.Stop, away)
		c.Sleep(5 * time.Second)
		c.publish("S", 101, 103)
		for _, n := range members[:2] {
			c.require(n.DamageAt(node.Missing, ".blk", numbered("S", 20).Payload), "no block")
		}
		c.via = virtual.Pick(c.Random("script"), members[:2]...) // it finds its damage first; a leader then hands over to the other one
		c.try(node.Message{To: "$JS.API.DIRECT.GET.S", Payload: []byte(`{"seq":20}`)}, nil)
		c.Sleep(away + node.RecoveryTime)
		c.require(c.logged("whose block is damaged") >= 2 && c.logged("no other server supplies") == 0, "a replica has not waited")
		c.expectEach("S", 103)
	}, readableFiles)
}

// A former leader has an uncommitted message at a sequence that is damaged in the other logs. That message must not fill the gap.
func TestRescueFillsNoGapWithAReplacedMessage(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		c.createReadable("S", 3)
		slowly := func(first, last int) { // the meta group vouches for its records meanwhile
			for number := first; number <= last; number++ {
				c.Sleep(150 * time.Millisecond)
				c.publish("S", number, number)
			}
		}
		_, members := c.settle("S")
		c.via = members[0]
		slowly(1, 15)
		c.away(10*time.Second, members[0])
		for number := range 5 {
			c.conns[members[0]].Publish(numbered("S", 1000+number))
		}
		c.Sleep(100 * time.Millisecond)
		members[0].Outage(node.Kill, 30*time.Second)
		slowly(16, 30)
		c.halt(node.Kill, members[1:]...)
		c.require(members[0].Holds("log", numbered("S", 1002).Payload), "the former leader has no further messages")
		for i, number := range []int{3, 18, 18} {
			c.require(members[i].DamageAt(node.Flipped, ".log", numbered("S", number).Payload), "message %d is not in the log", number)
		}
		c.via = nil
		c.Sleep(30 * time.Second)
		c.rescue("S")
		c.expectEach("S", 30, 18)
		c.require(c.logged("has lost 1 messages between the sequences 18 and 18") > 0, "the loss is not reported")
	}, readableFiles)
}
