package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
)

func cordon(name string, on bool) string { return fmt.Sprintf(`{"peer":%q,"cordon":%t}`, name, on) }

// Five servers become three. Both servers are evacuated before either is removed, and the first one restarts in between.
func TestEvacuatedServerStaysEmpty(t *testing.T) {
	play(t, 5, 2, func(c *scene) {
		const streams = 10
		for i := range streams {
			c.create(fmt.Sprint("S", i), "file", 1+2*(i%2))
			c.publish(fmt.Sprint("S", i), 1, 3)
		}
		c.via = c.nodes[0]
		c.demand("SERVER.EVACUATE", peer("n5"), 1, succeeded)
		c.Sleep(20 * time.Second)
		c.nodes[4].End(node.Stop)
		c.Sleep(node.RecoveryTime)
		c.demand("META.LEADER.STEPDOWN", "", 1, succeeded)
		c.demand("SERVER.EVACUATE", peer("n4"), 1, succeeded)
		c.create("NEW", "file", 3)
		c.Sleep(20 * time.Second)
		for _, n := range c.nodes[3:] {
			c.require(folders(n, "streams/") == 1, "%s has the files %v", c.name(n), n.Files())
			n.ExpectRemoval()
			c.demand("SERVER.REMOVE", peer(c.name(n)), 1, succeeded)
		}
		for i := range streams {
			c.expect(fmt.Sprint("S", i), 1, 3)
		}
	})
}

// Without a spare, an evacuation leaves the stream short of a replica.
func TestEvacuatedServerGetsItsReplicaBack(t *testing.T) {
	for name, end := range map[string]func(*scene){
		"when it is released": func(c *scene) { c.demand("SERVER.CORDON", cordon("n3", false), 1, succeeded) },
		"when it is replaced": func(c *scene) { c.nodes[2].Wipe() },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, 1, func(c *scene) {
				c.create("S", "file", 3)
				c.publish("S", 1, 10)
				c.demand("SERVER.EVACUATE", peer("n3"), 1, succeeded)
				c.serversOf("S", 2)
				c.nodes[2].End(node.Stop)
				c.Sleep(node.RecoveryTime + 30*time.Second)
				c.require(fmt.Sprint(c.serversOf("S", 2)) == "[n1 n2]", "the evacuation is undone")
				end(c)
				c.serversOf("S", 3)
				c.expect("S", 1, 10)
			})
		})
	}
}

func TestCordonedServerKeepsItsStreamsAndGetsNoOthers(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		c.create("S", "file", 3)
		c.publish("S", 1, 10)
		c.demand("SERVER.CORDON", cordon("nobody", true), 1, "10044")
		c.demand("SERVER.CORDON", cordon("n1", true), 1, succeeded)
		c.nodes[0].Wipe()
		c.Sleep(2 * node.RecoveryTime)
		c.serversOf("S", 3)
		answer, _ := c.try(node.Message{To: "$JS.API.STREAM.CREATE.T", Payload: []byte(`{"name":"T","num_replicas":3}`)}, nil)
		c.require(strings.Contains(string(answer.Payload), "peer cordoned"), "%s", answer.Payload)
		c.lead("S", c.nodes[0])
		c.insist(scaling("S", "file", 2))
		c.require(fmt.Sprint(c.serversOf("S", 2)) == "[n2 n3]", "the cordoned server is not the first to leave")
		c.expect("S", 1, 10)
	})
}

func TestRemovalOfAConnectedServerLosesNothing(t *testing.T) {
	const refused = "is connected, and stream 'A \\u003e S' would lose data"
	t.Run("only copy", func(t *testing.T) {
		play(t, 4, 2, func(c *scene) {
			c.create("S", "file", 1)
			c.publish("S", 1, 10)
			home := c.rest("S")[0]
			c.demand("SERVER.REMOVE", peer(c.name(home)), 1, refused)
			c.insist(node.Message{To: "$JS.API.STREAM.PEER.REMOVE.S", Payload: []byte(peer(c.name(home)))})
			c.require(!slices.Contains(c.rest("S"), home), "the stream has not moved")
			c.expect("S", 1, 10)
		})
	})
	t.Run("only copy that is up", func(t *testing.T) {
		play(t, 5, 2, func(c *scene) {
			c.create("S", "file", 3)
			c.publish("S", 1, 10)
			members := c.rest("S")
			c.via = members[0]
			for _, n := range members[1:] {
				n.Outage(node.PowerCut, time.Minute)
			}
			c.Sleep(node.RecoveryTime)
			c.demand("SERVER.REMOVE", peer(c.name(members[0])), 1, refused)
			c.Sleep(time.Minute)
			c.expect("S", 1, 10)
		})
	})
}

// The stream has moved, and taken messages, before the meta leader hears of that. Meanwhile the operator sends it on.
func TestRemovalOfAServerThatAStreamPassesThrough(t *testing.T) {
	play(t, 5, 2, func(c *scene) {
		leader := c.metaLeader()
		c.via = leader
		others := c.others(leader)
		first, second, third := others[0], others[1], others[2]
		for _, n := range c.others(first) {
			c.demand("SERVER.CORDON", cordon(c.name(n), true), 1, succeeded)
		}
		c.create("S", "file", 1)
		c.publish("S", 1, 10)
		c.demand("SERVER.CORDON", cordon(c.name(second), false), 1, succeeded)

		operator := leader.DialSystem()
		order := func(endpoint, body string) {
			operator.Publish(node.Message{To: "$JS.API." + endpoint, Reply: "_INBOX.nobody", Payload: []byte(body)})
		}
		order("SERVER.EVACUATE", peer(c.name(first)))
		c.network.Delay([]*node.Node{second}, []*node.Node{leader}, 2*time.Second)
		c.Sleep(1500 * time.Millisecond)
		order("SERVER.CORDON", cordon(c.name(third), false))
		order("SERVER.EVACUATE", peer(c.name(second)))
		c.network.Delay([]*node.Node{second}, []*node.Node{third}, 20*time.Second) // the copy takes long
		c.Sleep(2 * time.Second)
		c.via = second
		c.publish("S", 11, 20)
		c.via = leader
		c.demand("SERVER.REMOVE", peer(c.name(second)), 1, "would lose data")
		c.Sleep(30 * time.Second)
		c.expect("S", 1, 20)
	})
}

func TestEvacuationWarnsOfWhatItCannotMove(t *testing.T) {
	play(t, 3, 1, func(c *scene) {
		c.create("S", "file", 3)
		c.publish("S", 1, 10)
		c.demand("SERVER.EVACUATE", peer("n3"), 1, "keeps only 2 of its 3 replicas")
		c.serversOf("S", 2)
		c.demand("SERVER.EVACUATE", peer("n2"), 1, "keeps only 1 of its 3 replicas")
		c.demand("SERVER.EVACUATE", peer("n1"), 1, "stays, because no other server suits it")
	})
}
