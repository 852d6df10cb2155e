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

// addSite starts the nodes of a further cluster. The cluster L consists of leaf nodes.
func (c *scene) addSite(name string, servers int) []*node.Node {
	settings := node.Draw(c.Random("settings of "+name), 3)
	settings.Servers, settings.Site, settings.Window, settings.LogSegments = servers, name, 8<<10, 64
	settings.Leaf, c.network.Distance = name == "L", max(c.network.Distance, ocean)
	for range servers {
		c.nodes = append(c.nodes, c.network.Start(settings, node.Plants{}))
	}
	return c.nodes[len(c.nodes)-servers:]
}

// placing is the request that creates or moves a stream of create with three replicas.
func placing(verb, name, cluster string) node.Message {
	return node.Message{To: "$JS.API.STREAM." + verb + "." + name, Payload: fmt.Appendf(nil,
		`{"name":%q,"subjects":[%[1]q],"num_replicas":3,"allow_direct":true,"duplicate_window":3600000000000,"placement":{"cluster":%q}}`,
		name, cluster)}
}

const (
	metaElection = "Self is new JetStream cluster metadata leader"
	ocean        = 75 * time.Millisecond
)

// Partitions and crashes during the first start never give two clusters a JetStream each. The network fails the run if they do.
func TestSitesFoundOneCluster(t *testing.T) {
	play(t, 0, 4, func(c *scene) {
		r := c.Random("script")
		sites := [][]*node.Node{c.addSite("A", 3), c.addSite("B", 2),
			c.addSite("C", 2)}
		for range 3 {
			d := r.Duration(time.Second, 8*time.Second)
			c.away(d, virtual.Pick(r, sites[0], sites[1], sites[2], sites[0][:2], slices.Concat(sites[0][:1], sites[1][:1], sites[2]))...)
			c.Sleep(r.Duration(100*time.Millisecond, d))
			virtual.Pick(r, c.nodes...).End(node.Kill)
		}
		c.Sleep(15 * time.Second)
		c.via = sites[2][0]
		c.insist(placing("CREATE", "S", "A"))
		c.publish("S", 1, 3)
	})
}

func TestDistanceCausesNoElection(t *testing.T) {
	for _, distance := range []time.Duration{ocean, 4 * ocean} {
		t.Run(fmt.Sprint(2*distance), func(t *testing.T) {
			play(t, 0, 1, func(c *scene) {
				c.network.Distance = distance
				for _, name := range []string{"A", "B", "C"} {
					c.addSite(name, 3)
				}
				c.Sleep(20 * time.Second)
				c.via = c.nodes[3]
				c.insist(placing("CREATE", "S", "A"))
				before := c.logged("metadata leader")
				for i := range 10 {
					c.insist(placing("CREATE", fmt.Sprint("S", i), "C"))
					c.publish("S", 1+i, 1+i)
					c.Sleep(time.Second)
				}
				c.require(c.logged("metadata leader") == before, "an election")

				// The seven voters are spread, so the meta group outlives the site of its leader.
				lost := 0
				for _, line := range c.log {
					if _, leader, ok := strings.Cut(line, "new metadata leader: n"); ok {
						lost = int(leader[0]-'1') / 3 * 3
					}
				}
				c.away(time.Minute, c.nodes[lost:lost+3]...)
				begun := c.Now()
				c.insist(placing("CREATE", "LATER", string(rune('A'+(lost/3+1)%3))))
				c.require(c.Now()-begun < int64(20*time.Second), "no meta leader for %v", time.Duration(c.Now()-begun))
			})
		})
	}
}

// A stream moves to a distant cluster and back while it takes messages, and servers on both sides crash.
func TestMoveBetweenSites(t *testing.T) {
	play(t, 0, 2, func(c *scene) {
		r := c.Random("script")
		sites := map[string][]*node.Node{"A": c.addSite("A", 3), "B": c.addSite("B", 3)}
		c.Sleep(10 * time.Second)
		c.via = sites["B"][0]
		c.create("S", "file", 3)
		c.publish("S", 1, 100)
		last := 100
		for _, name := range []string{"B", "A", "B"} {
			if last > 100 || name != "B" {
				c.insist(placing("UPDATE", "S", name))
				c.via = nil
				for range 3 {
					c.publish("S", last+1, last+5)
					last += 5
					c.Sleep(r.Duration(100*time.Millisecond, time.Second))
					virtual.Pick(r, func() { virtual.Pick(r, c.nodes...).End(node.PowerCut) }, func() {
						c.network.BreakLinks(virtual.Pick(r, c.nodes...))
					})()
				}
			}
			members := c.rest("S")
			info, _ := c.settle("S")
			c.require(info.Cluster.Name == name && !slices.ContainsFunc(members,
				func(n *node.Node) bool { return !slices.Contains(sites[name], n) }),
				"want the cluster %s, got %+v", name, info.Cluster)
			c.expect("S", 1, last)
		}
	})
}

// The leaf nodes are most of the servers. The hub decides without them, and they elect nobody without the hub.
func TestLeafNodesNeverVote(t *testing.T) {
	play(t, 0, 1, func(c *scene) {
		leaves := c.addSite("L", 3)
		c.Sleep(10 * time.Second)
		c.require(c.logged("has founded") == 0, "leaf nodes have founded a cluster")
		hub := c.addSite("H", 2)
		c.Sleep(15 * time.Second)
		c.via = leaves[0]
		c.create("S", "file", 3)
		c.publish("S", 1, 5)

		c.away(20*time.Second, leaves...)
		begun := c.Now()
		c.create("T", "file", 2)
		c.via = leaves[1]
		c.publish("S", 6, 10)
		c.require(c.Now()-begun < int64(15*time.Second), "one side has waited for the other")
		c.Sleep(20 * time.Second)
		hub[0].End(node.Kill)
		c.Sleep(10 * time.Second)
		var info api.StreamInfo
		c.call("STREAM.INFO.T", "", &info)
		c.require(info.Cluster.Name == "H" && c.logged(metaElection) > 0 && !slices.ContainsFunc(c.log, func(line string) bool {
			return strings.Contains(line, "new metadata leader: ") && strings.Contains(line, "/L")
		}), "a leaf node has led, or the stream is in %s", info.Cluster.Name)
	})
}

// The stream's server exits before its answer has reached the other site.
func TestPullFromAnotherSiteGetsAStatusAtShutdown(t *testing.T) {
	play(t, 0, 2, func(c *scene) {
		c.addSite("A", 3)
		c.via = c.addSite("B", 2)[0]
		c.Sleep(10 * time.Second)
		c.insist(node.Message{To: "$JS.API.STREAM.CREATE.S", Payload: []byte(`{"name":"S","placement":{"cluster":"A"}}`)})
		c.putConsumer("S", "D", `"durable_name":"D"`)
		leader := c.leaderOf("S")
		e := c.ear(c.via, "answers")
		e.pull("D", "answers", longPull)
		c.Sleep(time.Second)
		leader.EndUntilRestart(node.Stop)
		e.hears(5*time.Second, "409 Server Shutdown")
	})
}
