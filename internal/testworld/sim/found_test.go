package sim

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/jetstream/api"
)

// The scripts in this file repeat faults that random runs have found.

func TestScheduleFiresAfterARestart(t *testing.T) {
	for _, servers := range []int{1, 3} {
		play(t, servers, 1, func(c *scene) {
			c.call("STREAM.CREATE.S", fmt.Sprintf(`{"name":"S","subjects":["S.*"],"num_replicas":%d,"allow_msg_schedules":true}`, servers), nil)
			at := time.Unix(0, c.Now()).UTC().Add(20 * time.Second).Format(time.RFC3339)
			_, problem := c.try(node.Message{To: "S.schedule",
				Header: []byte("NATS/1.0\r\nNats-Schedule: @at " + at + "\r\nNats-Schedule-Target: S.target\r\n\r\n")}, nil)
			c.require(problem == "", "%s", problem)
			for _, n := range c.nodes {
				n.End(node.Stop)
			}
			c.Sleep(25 * time.Second)
			var info api.StreamInfo
			c.call("STREAM.INFO.S", "", &info)
			c.require(info.State.LastSeq == 2, "%+v", info.State)
		})
	}
}

func TestFailedReadIsNoMissingMessage(t *testing.T) {
	play(t, 1, 1, func(c *scene) {
		c.create("S", "file", 1)
		c.publish("S", 1, 200)
		for _, endpoint := range []string{"STREAM.MSG.GET.S", "DIRECT.GET.S"} {
			c.nodes[0].End(node.Stop)
			c.Sleep(30 * time.Second)
			c.nodes[0].FailAt(node.Trigger{Nth: 1, Name: ".blk", Reads: true}, node.Stop, time.Second)
			_, problem := c.try(node.Message{To: "$JS.API." + endpoint, Payload: []byte(`{"seq":1}`)}, nil)
			c.require(strings.Contains(problem, "500"), "the answer is %q", problem)
		}
		m := c.call("DIRECT.GET.S", `{"seq":1}`, nil)
		c.require(bytes.Equal(m.Payload, numbered("S", 1).Payload), "message 1 is %s", m.Payload)
	})
}

// The random runs allow more time, because servers are more patient after earlier faults.
func TestFirstFailoverTakesLessThanTwoSeconds(t *testing.T) {
	for name, fault := range map[string]func(*scene, *node.Node){
		"kill":      func(_ *scene, n *node.Node) { n.Outage(node.Kill, 10*time.Second) },
		"power cut": func(_ *scene, n *node.Node) { n.Outage(node.PowerCut, 10*time.Second) },
		"pause":     func(_ *scene, n *node.Node) { n.Pause(10 * time.Second) },
		"partition": func(c *scene, n *node.Node) { c.away(10*time.Second, n) },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, 2, func(c *scene) {
				c.create("S", "file", 3)
				_, members := c.settle("S")
				fault(c, members[0])
				c.via = members[1]
				c.Sleep(1500 * time.Millisecond)
				begun := c.Now()
				c.publish("S", 1, 1)
				c.require(c.Now()-begun < int64(500*time.Millisecond), "the publish has taken %v", time.Duration(c.Now()-begun))
				c.Sleep(10 * time.Second)
			})
		})
	}
}

// The receiver of a snapshot ends when it has stored the snapshot, and perhaps before it has said so.
func TestIdleStreamGetsItsReplicaAfterALostAnswer(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 3)
		for nth := 1; nth <= 16; nth++ {
			_, members := c.settle("S")
			members[2].Wipe()
			members[2].EndAt(node.Trigger{Nth: nth, Name: "/messages/state", Changes: true}, node.Kill)
			c.Sleep(2 * time.Second)
			members[2].Disarm()
			c.await(func() string {
				if !c.network.Whole() {
					return "a replica is missing"
				}
				return ""
			})
		}
	})
}

func TestServerStartsWithAStreamThatItCannotOpen(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 1)
		c.publish("S", 1, 5)
		_, members := c.settle("S")
		for nth := 1; nth <= 12; nth++ {
			members[0].End(node.Stop)
			c.Wait(time.Minute, func() bool { return !members[0].Serving() })
			members[0].FailAt(node.Trigger{Nth: nth, Name: "/messages/", Reads: true}, node.Stop, 2*time.Second)
			c.Sleep(5 * time.Second)
			members[0].Disarm()
		}
		c.publish("S", 6, 6)
	})
}

// The log has the new limits of an update before its configuration. A power cut can tear the write between them.
func TestTornUpdateLeavesNoHiddenLimit(t *testing.T) {
	play(t, 1, 20, func(c *scene) {
		c.call("STREAM.CREATE.S", `{"name":"S"}`, nil)
		c.Sleep(time.Second)
		c.nodes[0].EndAt(node.Trigger{Nth: 1, Name: "log/seg", Changes: true}, node.PowerCut)
		c.try(node.Message{To: "$JS.API.STREAM.UPDATE.S",
			Payload: fmt.Appendf(nil, `{"name":"S","max_msgs":1,"description":%q}`, strings.Repeat("x", 4000))}, nil)
		c.publish("S", 1, 2)
		info := c.infoOf("S")
		c.require(info.State.Msgs == 2 || info.Config.MaxMsgs == 1, "the stream has %d of 2 messages with max_msgs %d", info.State.Msgs,
			info.Config.MaxMsgs)
	})
}

// These faults need an order of events that no script controls. A change of the server's steps gives the seeds other runs.
func TestSeedsThatFoundFaults(t *testing.T) {
	for name, seed := range map[string]uint64{
		"a batch get goes on after the log has dropped a part": 1397,
		"a key gets a new value while a get reads the old one": 1891,
		"a shard ends before the catalog asks for its folders": 2836,
	} {
		t.Run(name, func(t *testing.T) { check(t, Options{Seed: seed, Servers: 1}) })
	}
}
