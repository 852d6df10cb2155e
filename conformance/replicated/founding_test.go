package replicated

import (
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// healthSays waits until the error of /healthz has a text on each of some servers.
func (c *client) healthSays(text string, servers ...int) {
	c.Helper()
	for _, i := range servers {
		c.await("the reason in /healthz", func() error {
			got, _ := harness.Page(c.T, c.cluster.Servers[i], "/healthz")["error"].(string)
			if strings.Contains(got, text) {
				return nil
			}
			return c.differs(text, got)
		})
	}
}

// After an outage, two servers start first, and without their volumes.
func TestEmptyMajorityWaitsForTheListedServer(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster, 0)
	c.create("")
	c.fill(3, "a")
	c.current()
	cluster.Kill(0, 1, 2)
	mount0, mount1 := c.unmount(0), c.unmount(1)
	cluster.Start(0, 1)
	c.healthSays("2 of 3 are connected. A new cluster needs all", 0, 1)
	c = c.via(0)
	c.isRefused(10008, c.stream("CREATE", `"num_replicas":1`))
	cluster.Kill(0, 1)
	mount0()
	mount1()
	cluster.Start(0, 1) // a later start needs only a majority
	cluster.AwaitHealth(0, 1)
	c.equal("4", c.via(0).publish("a", "").Seq)
}

// Two empty servers start before the one with the data, which they do not list, and get a stream of their own.
func TestSecondClusterGivesWay(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster, 0)
	c.create("")
	c.fill(3, "a")
	c.current()
	cluster.Stop(0, 1, 2)
	cluster.Wipe(1)
	cluster.Wipe(2)
	cluster.Unlisted = []int{0}
	cluster.Start(1, 2)
	cluster.AwaitHealth(1, 2)
	second := c.via(1).sibling("b")
	second.create(`"num_replicas":2`)

	cluster.Start(0)
	c.healthSays("split into two clusters", 0, 1, 2)
	for _, s := range cluster.Servers {
		s.Await(`split into two clusters that both have streams.*delete nothing`)
	}

	second.api("STREAM.DELETE.§", "")
	c.healthSays("a majority has lost its data: n1, n2. The state is still on n0", 0, 1, 2)
	c = c.via(0)
	c.operator(0).allSay(3, "META.RESCUE", `{"quorum_needed":1}`, `"new_quorum":1`)
	cluster.AwaitHealth(0, 1, 2)
	c.equal("4", c.publish("a", "").Seq)
}
