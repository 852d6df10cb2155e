package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
)

// says waits until the health check of each node has all texts.
func (c *scene) says(nodes []*node.Node, texts ...string) {
	for _, n := range nodes {
		c.await(func() string {
			if n.Unwell() {
				return n.Name() + " is down"
			}
			health := strings.Join(n.Health(), "\n")
			if slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(health, text) }) {
				return fmt.Sprintf("%s says %q, want %q", n.Name(), health, texts)
			}
			return ""
		})
	}
}

// warned reports whether the log of each node has a text.
func (c *scene) warned(nodes []*node.Node, text string) bool {
	return !slices.ContainsFunc(nodes, func(n *node.Node) bool {
		return !slices.ContainsFunc(c.log, func(line string) bool {
			return (strings.Contains(line, n.Name()+" warning") || strings.Contains(line, n.Name()+" error")) && strings.Contains(line, text)
		})
	})
}

// wipeMajority stops all nodes, and wipes most of them. These start within 4 s, and the others after late.
// The wiped nodes do not list all servers.
func (c *scene) wipeMajority(r virtual.Random, late time.Duration) (kept, wiped []*node.Node) {
	nodes := slices.Clone(c.nodes)
	r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	count := r.Between(1, len(nodes)/2)
	for _, n := range nodes[:count] {
		n.Outage(node.Kill, late)
	}
	for _, n := range nodes[count:] {
		n.Outage(node.Kill, r.Duration(time.Millisecond, 4*time.Second))
		n.Wipe()
		n.ListMajority(late)
		n.ExpectRemoval() // it may found a second cluster, and give that up
	}
	return nodes[:count], nodes[count:]
}

func TestDataWinsOverAWipedMajorityInAnyOrder(t *testing.T) {
	for _, servers := range []int{3, 5} {
		for _, late := range []time.Duration{time.Millisecond, 5 * time.Second, 12 * time.Second} {
			play(t, servers, 1, func(c *scene) {
				c.create("S", "file", servers)
				c.publish("S", 1, 10)
				c.rest("S")
				kept, wiped := c.wipeMajority(c.Random(fmt.Sprint("script ", late)), late)
				c.Sleep(late + 10*time.Second)
				c.says(c.nodes, "a majority has lost its data", wiped[0].Name(), "still on", kept[0].Name(), "META.RESCUE")
				c.require(late < 10*time.Second || c.warned(wiped, "gives way"), "there was no second cluster")
				c.Sleep(5 * time.Second)
				c.require(c.warned(c.nodes, "a majority has lost its data"), "a log does not say what is lost")
				c.require(c.logged("rescues") == 0, "the cluster goes on without an operator")
				c.demand("META.RESCUE", `{"quorum_needed":1}`, servers, `"new_quorum":1`)
				c.publish("S", 10, 11)
				c.expect("S", 1, 11)
				c.awaitHealthy(c.nodes...)
			})
		}
	}
}

func TestWipedMajorityWaitsForTheListedServers(t *testing.T) {
	for _, servers := range []int{3, 5} {
		play(t, servers, 1, func(c *scene) {
			c.create("S", "file", servers)
			c.publish("S", 1, 10)
			c.rest("S")
			_, wiped := c.wipeMajority(c.Random("script"), time.Minute)
			for _, n := range wiped {
				n.ListMajority(0)
			}
			c.Sleep(30 * time.Second)
			c.says(wiped, "A new cluster needs all")
			c.Sleep(40 * time.Second)
			c.says(c.nodes, "a majority has lost its data")
			c.require(c.logged("gives way") == 0, "there was a second cluster")
			c.demand("META.RESCUE", `{"quorum_needed":1}`, servers, `"new_quorum":1`)
			c.publish("S", 10, 11)
			c.expect("S", 1, 11)
		})
	}
}

func TestMostDisksAreWipedAfterALoad(t *testing.T) {
	focus(t, "restart of JetStream", Options{faults: []fault{isolate}, loss: anyLoss, majority: true})
}

func TestTwoClustersWithStreamsReportTheSplit(t *testing.T) {
	for _, servers := range []int{3, 5} {
		play(t, servers, 1, func(c *scene) {
			c.create("S", "file", servers)
			c.publish("S", 1, 10)
			c.rest("S")
			kept, wiped := c.wipeMajority(c.Random("script"), 20*time.Second)
			c.via = wiped[0]
			c.create("T", "file", 1)
			c.publish("T", 1, 3)
			for _, n := range kept {
				n.Condemn() // it logs an error
			}
			c.says(kept, "split into two clusters", wiped[0].Name(), "delete nothing")
			c.says(wiped, "split into two clusters", kept[0].Name(), "delete nothing")
			c.require(c.warned(c.nodes, "split into two clusters"), "a log does not report the split")
			c.Sleep(10 * time.Second)
			c.publish("T", 4, 4)
			c.require(c.logged("gives way") == 0, "a server gives way")

			c.try(node.Message{To: "$JS.API.STREAM.DELETE.T"}, nil)
			c.says(c.nodes, "a majority has lost its data")
			c.Sleep(node.RecoveryTime)
			c.demand("META.RESCUE", `{"quorum_needed":1}`, servers, `"new_quorum":1`)
			c.expect("S", 1, 10)
		})
	}
}

func TestTwoClustersWithoutStreamsBecomeOne(t *testing.T) {
	for _, servers := range []int{3, 5} {
		play(t, servers, 1, func(c *scene) {
			c.wipeMajority(c.Random("script"), 12*time.Second)
			c.awaitHealthy(c.nodes...)
			c.create("S", "file", servers)
			c.settle("S")
		})
	}
}

// Each empty server finds a neighbour that still names the cluster.
func TestServersWithoutAnyStateBeginAgain(t *testing.T) {
	for _, servers := range []int{3, 5} {
		play(t, servers, 2, func(c *scene) {
			c.create("S", "file", 3)
			c.rest("S")
			last, others := c.nodes[0], c.nodes[1:]
			for _, n := range others {
				n.Wipe()
			}
			c.says(c.nodes, "a majority has lost its data")
			last.Outage(node.Kill, 20*time.Second)
			others[0].Wipe()
			c.Sleep(15 * time.Second)
			c.says(others, "waits for a server that has", "Start all servers")
			c.require(c.logged("begins again") == 0, "the servers begin again while one is down")
			last.Wipe()
			for _, n := range c.nodes {
				n.ExpectRemoval() // the terms and indexes of the groups begin again
			}
			c.awaitHealthy(c.nodes...)
			c.create("S", "file", servers)
			c.publish("S", 1, 2)
		})
	}
}

func TestClusterWithoutFilesGoesOnWithAMinority(t *testing.T) {
	for _, servers := range []int{3, 5} {
		play(t, servers, 2, func(c *scene) {
			c.create("S", "memory", servers)
			c.publish("S", 1, 10)
			c.rest("S")
			for _, n := range c.nodes[c.Random("script").Between(1, servers/2):] {
				n.Wipe()
			}
			c.publish("S", 10, 11)
			c.consume("S", 1)
			c.expect("S", 1, 11)
			c.awaitHealthy(c.nodes...)
		})
	}
}

func TestAServerSaysWhatItWaitsFor(t *testing.T) {
	play(t, 5, 1, func(c *scene) {
		c.create("S", "file", 3)
		members := c.rest("S")
		down := slices.SortedFunc(slices.Values(members[1:]), func(a, b *node.Node) int { return strings.Compare(a.Name(), b.Name()) })
		for _, n := range down {
			n.Outage(node.Kill, time.Minute)
		}
		text := "waits for servers that are down or cut off: " + down[0].Name() + ", " + down[1].Name()
		c.says(members[:1], text)
		c.Sleep(20 * time.Second)
		c.require(c.warned(members[:1], text), "the log does not name the servers of the stream")

		members[0].Outage(node.Kill, 40*time.Second)
		up := c.others(members...)
		c.says(up, "needs 3 voters and has 2", members[0].Name(), down[0].Name(), down[1].Name())
		c.Sleep(5 * time.Second)
		c.require(c.warned(up, "needs 3 voters and has 2"), "the log does not name the voters")

		for _, n := range up {
			n.Wipe()
		}
		c.says(up, "2 of 5 are connected. A new cluster needs all")
		c.Sleep(45 * time.Second)
		c.awaitHealthy(members...)
	})
}
