package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
	"peregrine/jetstream/api"
)

func (c *scene) name(n *node.Node) string { return fmt.Sprint("n", slices.Index(c.nodes, n)+1) }

func (c *scene) others(nodes ...*node.Node) []*node.Node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node.Node) bool { return slices.Contains(nodes, n) })
}

// operate sends requests of the system account at once, and returns the answers of the next seconds.
func (c *scene) operate(endpoint string, bodies ...string) (answers []string) {
	var conn *node.Conn
	c.await(func() string {
		if i := slices.IndexFunc(c.nodes, func(n *node.Node) bool { return !n.Unwell() && (c.via == nil || n == c.via) }); i >= 0 {
			conn = c.nodes[i].DialSystem()
			return ""
		}
		return "no server"
	})
	defer conn.Close()
	c.inboxes++
	inbox := fmt.Sprint("_INBOX.operator.", c.inboxes)
	conn.Subscribe(inbox)
	c.Sleep(50 * time.Millisecond) // the other servers hear of the inbox
	for _, body := range bodies {
		conn.Publish(node.Message{To: "$JS.API." + endpoint, Reply: inbox, Payload: []byte(body)})
	}
	for wait := 5 * time.Second; ; wait = 3 * time.Second {
		m, err := conn.Next(wait)
		if err != nil {
			return answers
		}
		answers = append(answers, string(m.Payload))
	}
}

// demand repeats a request of the system account until n answers have a text.
func (c *scene) demand(endpoint, body string, n int, text string) {
	c.await(func() string {
		if answers := strings.Join(c.operate(endpoint, body), "\n"); strings.Count(answers, text) != n {
			return endpoint + ": " + answers
		}
		return ""
	})
}

const succeeded = `"success":true`

func peer(name string) string { return fmt.Sprintf(`{"peer":%q}`, name) }

func TestMovesGoOnAfterFaults(t *testing.T) {
	for _, replicas := range []int{1, 3} {
		play(t, 5, 2, func(c *scene) {
			r := c.Random("script")
			c.create("S", "file", replicas)
			for i := range 4 {
				c.publish("S", max(10*i, 1), 10*i+10)
				c.consume("S", 1+i)
				from := virtual.Pick(r, c.rest("S")...)
				c.Sleep(3 * time.Second) // the sync interval of a stream without a group
				c.insist(node.Message{To: "$JS.API.STREAM.PEER.EVACUATE.S", Payload: []byte(peer(c.name(from)))})
				cancels := i%2 == 1
				c.upset(r)
				if cancels {
					c.try(node.Message{To: "$JS.API.STREAM.CANCEL_MOVE.S"}, nil)
				}
				members := c.rest("S")
				c.require(cancels || !slices.Contains(members, from), "the stream is still on %s", c.name(from))
				c.onlyOn(members)
			}
			c.expect("S", 1, 40)
			c.require(c.logged("lost the majority")+c.logged("does not assign") == 0, "a replica has left too early")
		})
	}
}

// The new replica has reported once that it was empty, and each new meta leader gets the reports again.
func TestMovedStreamOutlivesTheMetaLeader(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 1)
		c.publish("S", 1, 5)
		c.insist(node.Message{To: "$JS.API.STREAM.PEER.EVACUATE.S", Payload: []byte(peer(c.name(c.rest("S")[0])))})
		c.rest("S")
		c.demand("META.LEADER.STEPDOWN", "", 1, succeeded)
		c.expect("S", 1, 5)
	})
}

// The server of the new replica is cut off at once.
func TestOldReplicaStaysUntilTheNewOneHasTheData(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 2)
		c.publish("S", 1, 50)
		members := c.rest("S")
		target := c.others(members...)[0]
		c.via = members[0]
		c.insist(node.Message{To: "$JS.API.STREAM.PEER.EVACUATE.S", Payload: []byte(peer(c.name(members[1])))})
		c.away(20*time.Second, target)
		c.Sleep(15 * time.Second)
		c.publish("S", 51, 60)
		var info api.StreamInfo
		c.call("STREAM.INFO.S", "", &info)
		c.require(info.Cluster.Desired != nil && len(info.Cluster.Replicas) == 2 && folders(members[1], "streams/") == 2, "%+v", info.Cluster)
		c.onlyOn(c.rest("S"))
		c.lead("S", target)
		c.expect("S", 1, 60)
	})
}

// All servers lose their power while the meta leader moves the streams.
func TestEvacuationGoesOnAfterFaults(t *testing.T) {
	play(t, 4, 3, func(c *scene) {
		r := c.Random("script")
		const streams = 8
		for i := range streams {
			c.create(fmt.Sprint("S", i), "file", 1+2*(i%2))
			c.publish(fmt.Sprint("S", i), 1, 3)
		}
		c.Sleep(3 * time.Second) // the sync interval
		evacuated := virtual.Pick(r, c.nodes...)
		for round := 0; round == 0 || folders(evacuated, "streams/") > 1; round++ {
			c.require(round < 5, "files %v", evacuated.Files())
			conn := c.nodes[0].DialSystem()
			conn.Publish(node.Message{To: "$JS.API.SERVER.EVACUATE", Reply: "_INBOX.nobody", Payload: []byte(peer(c.name(evacuated)))})
			c.Sleep(r.Duration(time.Millisecond, 50*time.Millisecond))
			if round == 0 {
				for _, n := range c.nodes {
					n.End(node.PowerCut)
				}
			}
			c.Sleep(2 * node.RecoveryTime)
			moved := c.logged("is now on") > 0
			c.require(!moved || folders(evacuated, "streams/") == 1, "the evacuation has begun and not ended: %v", evacuated.Files())
		}
		for i := range streams {
			c.consume(fmt.Sprint("S", i), 1)
			c.expect(fmt.Sprint("S", i), 1, 3)
		}
	})
}

func TestStreamWithoutAQuorumGoesOnAfterItsServersAreRemoved(t *testing.T) {
	play(t, 5, 3, func(c *scene) {
		r := c.Random("script")
		c.create("S", "file", 3)
		c.publish("S", 1, 20)
		c.consume("S", 1)
		members := c.rest("S")
		survivor := virtual.Pick(r, members...)
		dead := slices.DeleteFunc(slices.Clone(members), func(n *node.Node) bool { return n == survivor })
		for _, n := range dead {
			n.ExpectRemoval()
			n.Outage(node.PowerCut, 2*time.Minute)
		}
		c.Sleep(node.RecoveryTime)
		answers := strings.Join(c.operate("SERVER.REMOVE", peer(c.name(dead[0])), peer(c.name(dead[0]))), "")
		c.require(strings.Contains(answers, succeeded) && strings.Contains(answers, "10202") && !strings.Contains(answers, "warnings"),
			"%s", answers)
		c.demand("SERVER.REMOVE", peer(c.name(dead[0])), 1, "10044")
		c.demand("SERVER.REMOVE", peer(c.name(dead[1])), 1, "may lose acknowledged changes that have not reached "+c.name(survivor))
		survivor.End(virtual.Pick(r, node.Kill, node.PowerCut))
		c.publish("S", 20, 30)
		c.consume("S", 2)

		c.Sleep(2 * time.Minute) // the two return, and would be a quorum of the old group
		c.publish("S", 30, 31)
		c.expect("S", 1, 31)
		c.require(!slices.Contains(c.rest("S"), dead[0]) && folders(dead[0], "streams/") == 2, "files %v", dead[0].Files())
		c.demand("SERVER.UNASSIGNED.LIST", "", 2, `"name":"S"`)
		c.demand("SERVER.UNASSIGNED.DELETE", fmt.Sprintf(`{"server":%q,"id":2}`, c.name(survivor)), 1, "10059")
		for _, n := range dead {
			c.demand("SERVER.UNASSIGNED.DELETE", fmt.Sprintf(`{"server":%q,"id":2}`, c.name(n)), 1, succeeded)
		}
		c.onlyOn(c.rest("S"))
	})
}

// The other two replicas are empty when the operator removes the only one with messages.
func TestRemovedLastCopyIsKept(t *testing.T) {
	play(t, 7, 2, func(c *scene) {
		c.create("S", "file", 3)
		c.publish("S", 1, 20)
		members := c.rest("S")
		for _, n := range c.nodes {
			n.ExpectRemoval()
		}
		c.via = c.others(members...)[0]
		members[0].Outage(node.PowerCut, 2*time.Minute)
		members[1].Wipe()
		members[2].Wipe()
		c.Sleep(time.Minute)
		answer := c.call("STREAM.PEER.REMOVE.S", peer(c.name(members[0])), nil)
		c.require(strings.Contains(string(answer.Payload), "loses all messages"), "%s", answer.Payload)
		c.rest("S")
		c.Sleep(90 * time.Second)
		c.demand("SERVER.UNASSIGNED.LIST", "", 1, `"name":"S"`)
	})
}

func TestRemovedStreamWithoutAGroupMovesToQuarantine(t *testing.T) {
	play(t, 3, 4, func(c *scene) {
		c.create("S", "file", 1)
		c.publish("S", 1, 20)
		c.consume("S", 1)
		home := c.rest("S")[0]
		c.Sleep(3 * time.Second) // the sync interval
		c.removeWhileAway(home)
		c.publish("S", 1, 2)
		if c.Random("script").Between(0, 1) == 0 {
			home.End(node.Kill)
			c.Sleep(node.RecoveryTime)
		}
		c.insist(scaling("S", "file", 3))
		c.rest("S")
		kept := slices.ContainsFunc(home.Files(), func(name string) bool {
			return strings.HasPrefix(name, "quarantine/") && strings.HasSuffix(name, ".blk")
		})
		c.require(c.logged("moves the old data") == 1 && folders(home, "quarantine/") == 1 && kept, "files %v", home.Files())
		home.End(node.PowerCut)
		c.Sleep(node.RecoveryTime)
		c.expect("S", 1, 2)
	})
}

// Seven servers keep the quorum of the meta group.
func TestScaleDownWaitsForAQuorum(t *testing.T) {
	play(t, 7, 1, func(c *scene) {
		c.create("S", "file", 5)
		c.publish("S", 1, 10)
		members := c.rest("S")
		c.away(40*time.Second, members[:3]...)
		c.Sleep(5 * time.Second)
		c.try(scaling("S", "file", 3), nil)
		c.Sleep(20 * time.Second)
		_, problem := c.try(numbered("S", 11), nil)
		c.require(problem != "" && c.logged("is now on") == 0, "the stream has changed without a quorum")
		c.Sleep(20 * time.Second)
		kept := c.rest("S")
		c.require(len(kept) == 3 && slices.Contains(kept, members[3]) && slices.Contains(kept, members[4]), "the servers that were up have left")
		c.publish("S", 11, 11)
		c.expect("S", 1, 11)
	})
}

func TestScaleDownWhileTwoReplicasHearEachOtherOneWay(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		c.create("S", "file", 2)
		c.publish("S", 1, 10)
		members := c.rest("S")
		c.via = c.others(members...)[0]
		c.network.Partition(members[:1], members[1:], true, 20*time.Second)
		c.insist(scaling("S", "file", 1))
		c.onlyOn(c.rest("S"))
		c.publish("S", 10, 11)
		c.expect("S", 1, 11)
	})
}

// The lost servers have committed a stream that the survivors never see, and they return after the rescue.
func TestRescueOfTheMetaGroup(t *testing.T) {
	for _, servers := range []int{3, 5} {
		play(t, servers, 2, func(c *scene) {
			r := c.Random("script")
			c.create("S", "file", servers)
			c.publish("S", 1, 10)
			c.rest("S")
			living, lost := c.nodes[:servers/2], c.nodes[servers/2:]
			quorum := fmt.Sprintf(`{"quorum_needed":%d}`, len(living))
			c.demand("META.RESCUE", quorum, servers, "10224")
			c.away(25*time.Second, living...)
			c.Sleep(5 * time.Second)
			c.create("UNSEEN", "file", 1)
			c.publish("UNSEEN", 1, 5)
			c.Sleep(3 * time.Second)
			for _, n := range c.nodes {
				n.ExpectRemoval() // the two sides have other entries in the same terms
			}
			for _, n := range lost {
				n.Outage(node.PowerCut, 3*time.Minute)
			}
			c.via = living[0]
			c.Sleep(30 * time.Second)
			c.demand("META.RESCUE", fmt.Sprintf(`{"quorum_needed":%d}`, len(living)+1), len(living), "10224")
			living[0].EndAt(node.Trigger{Nth: r.Between(8, 30), Changes: true}, node.PowerCut)
			c.await(func() string {
				c.operate("META.RESCUE", quorum)
				if c.logged("rescues the meta group") < len(living) {
					return "no rescue"
				}
				return ""
			})
			c.Sleep(node.RecoveryTime)
			living[0].Disarm()
			c.create("NEW", "file", 1)
			c.publish("NEW", 1, 2)
			for _, n := range lost {
				c.demand("SERVER.REMOVE", peer(c.name(n)), 1, succeeded)
			}
			c.publish("S", 10, 12)

			c.Sleep(3 * time.Minute)
			c.demand("SERVER.UNASSIGNED.LIST", "", 1, `"name":"UNSEEN"`)
			c.rest("S") // the servers that are back fill it
			for _, n := range lost {
				c.require(c.logged("are kept in quarantine") >= len(lost) && folders(n, "quarantine/") > 0, "files %v", n.Files())
			}
			for _, n := range living {
				n.End(node.Kill)
			}
			c.via = lost[0]
			var names struct{ Streams []string }
			c.call("STREAM.NAMES", "", &names)
			c.require(slices.Equal(names.Streams, []string{"NEW", "S"}), "%v", names)
			c.publish("S", 12, 13)
			c.expect("S", 1, 13)
			c.expect("NEW", 1, 2)
			c.consume("S", 1)
		})
	}
}

func TestRescueAfterAllServersButOneAreWiped(t *testing.T) {
	play(t, 5, 1, func(c *scene) {
		c.create("S", "file", 5)
		c.publish("S", 1, 10)
		c.consume("S", 1)
		c.rest("S")
		for _, n := range c.nodes[1:] {
			n.Wipe()
		}
		c.Sleep(2 * node.RecoveryTime)
		_, problem := c.try(numbered("S", 11), nil)
		c.require(problem != "", "a stream takes messages without a quorum")
		c.demand("META.RESCUE", `{"quorum_needed":1}`, 5, `"new_quorum":1`)
		c.publish("S", 10, 11)
		c.consume("S", 2)
		c.expect("S", 1, 11)
	})
}

func TestBestCopyOfAStreamWhoseReplicasAreAllDamaged(t *testing.T) {
	play(t, 3, 3, func(c *scene) {
		r := c.Random("script")
		const last = 600
		rescue := func(body string) string {
			answer, _ := c.try(node.Message{To: "$JS.API.STREAM.RESCUE.S", Payload: []byte(body)}, nil)
			return string(answer.Payload)
		}
		c.create("S", "file", 3)
		c.publish("S", 1, last)
		c.consume("S", 1)
		c.rest("S")
		c.require(strings.Contains(rescue(`{"force":true}`), "sound or down"), "a sound stream is rescued")
		c.away(40*time.Second, c.nodes[0])
		c.away(40*time.Second, c.nodes[1])
		c.damage(c.nodes...)
		c.Sleep(20 * time.Second)
		answer := rescue("")
		c.require(strings.Contains(answer, "10224") && strings.Contains(answer, fmt.Sprint("up to sequence ", last)), "%s", answer)
		for _, n := range c.nodes {
			n.ExpectRemoval()
		}
		c.require(strings.Contains(rescue(`{"force":true}`), "warnings"), "no warning")
		c.Sleep(r.Duration(time.Millisecond, 100*time.Millisecond))
		for _, n := range c.nodes {
			n.End(node.PowerCut)
		}
		c.rest("S")
		c.publish("S", last, last+1)
		var position struct {
			AckFloor api.SequenceInfo `json:"ack_floor"`
		}
		c.call("CONSUMER.INFO.S.D", "", &position)
		info, _ := c.settle("S")
		state, _ := json.Marshal(info.State)
		c.require(info.State.Msgs > last/2 && info.State.Msgs <= last && position.AckFloor.Stream >= 1, "%s, %+v", state, position)
		for _, n := range c.nodes {
			c.require(folders(n, "streams/") == 2 && folders(n, "quarantine/") == 1, "files %v", n.Files())
		}
	})
}
