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

// scaling is the request that gives a stream of create another number of replicas.
func scaling(name, storage string, replicas int) node.Message {
	return node.Message{To: "$JS.API.STREAM.UPDATE." + name, Payload: fmt.Appendf(nil,
		`{"name":%q,"subjects":[%[1]q],"storage":%q,"num_replicas":%d,"allow_direct":true,"duplicate_window":3600000000000}`, name,
		storage, replicas)}
}

// insist repeats a request until it succeeds.
func (c *scene) insist(m node.Message) {
	c.await(func() (problem string) {
		_, problem = c.try(m, nil)
		return problem
	})
}

// rest waits for the end of a stream's transition, and returns its nodes, the leader first.
func (c *scene) rest(stream string) (members []*node.Node) {
	c.await(func() string {
		var info api.StreamInfo
		if info, members = c.settle(stream); info.Cluster.Desired != nil {
			return fmt.Sprintf("%+v", info.Cluster.Desired.Status)
		}
		return ""
	})
	return members
}

// onlyOn waits until exactly these nodes have the folder of a stream beside that of the meta group.
func (c *scene) onlyOn(members []*node.Node) {
	c.await(func() string {
		for _, n := range c.nodes {
			if has := folders(n, "streams/") > 1; has != slices.Contains(members, n) || folders(n, "quarantine/") > 0 {
				return fmt.Sprint("files ", n.Files())
			}
		}
		return ""
	})
}

// The power fails in one of the calls of the disk that turn the stream into a group.
func TestPowerCutWhileAStreamBecomesAGroup(t *testing.T) {
	play(t, 3, 12, func(c *scene) {
		r := c.Random("script")
		c.create("S", "file", 1)
		c.publish("S", 1, 20)
		c.consume("S", 1)
		_, members := c.settle("S")
		if r.Between(0, 1) == 0 {
			members[0].End(node.Stop) // the consumer gets files
		}
		c.Sleep(node.RecoveryTime)
		c.publish("S", 21, 25)
		c.consume("S", 2)
		c.Sleep(3 * time.Second) // the sync interval
		members[0].EndAt(node.Trigger{Nth: r.Between(1, 40), Changes: true}, virtual.Pick(r, node.PowerCut, node.Kill))
		c.insist(scaling("S", "file", 3))
		c.Sleep(r.Duration(time.Millisecond, 3*time.Second))
		members[0].Disarm()
		members[0].End(node.PowerCut)
		c.rest("S")
		for i, n := range c.nodes {
			c.lead("S", n)
			c.publish("S", 20, 26+i)
			c.consume("S", 3+i)
		}
		members[0].End(node.Kill)
		c.Sleep(node.RecoveryTime)
		c.expect("S", 1, 28)
		var names struct{ Consumers []string }
		c.call("CONSUMER.NAMES.S", "", &names)
		c.require(slices.Equal(names.Consumers, []string{"D"}) && folders(members[0], "/consumers/") == 0 &&
			c.logged("replaces the replica") == 0,
			"%v, files %v", names, members[0].Files())
		c.onlyOn(c.nodes)
	})
}

// upset causes one fault soon. It may hit the meta leader, or the leader of a stream.
func (c *scene) upset(r virtual.Random) {
	c.Sleep(r.Duration(time.Millisecond, 30*time.Millisecond))
	n := virtual.Pick(r, c.nodes...)
	virtual.Pick(r, func() { n.End(node.Kill) }, func() { n.End(node.PowerCut) }, func() { c.network.BreakLinks(n) },
		func() { c.away(2*time.Second, n); c.via = nil },
		func() {
			for _, n := range c.nodes {
				n.End(node.PowerCut)
			}
		})()
}

func TestScalingGoesOnAfterFaults(t *testing.T) {
	play(t, 5, 3, func(c *scene) {
		r := c.Random("script")
		c.create("S", "file", 1)
		for i, replicas := range []int{3, 5, 3, 1, 5, 1, 2} {
			c.publish("S", max(10*i, 1), 10*i+10)
			c.consume("S", 1+i)
			c.Sleep(3 * time.Second) // the sync interval of a stream without a group
			c.insist(scaling("S", "file", replicas))
			c.upset(r)
			if r.Between(0, 2) > 0 { // else the next change overtakes this one
				c.onlyOn(c.rest("S"))
			}
		}
		c.onlyOn(c.rest("S"))
		c.expect("S", 1, 70)
	})
}

func TestStreamInMemoryScalesWithAllItsState(t *testing.T) {
	play(t, 3, 2, func(c *scene) {
		c.create("S", "memory", 1)
		c.publish("S", 1, 10)
		c.consume("S", 1)
		_, members := c.settle("S")
		c.insist(scaling("S", "memory", 3))
		c.rest("S")
		members[0].End(node.Kill)
		c.publish("S", 5, 11)
		c.consume("S", 2)
		c.expect("S", 1, 11)

		c.insist(scaling("S", "memory", 1))
		c.rest("S")[0].End(node.Kill)
		c.Sleep(node.RecoveryTime)
		c.publish("S", 1, 1) // like any stream in the memory of one server, it begins again
	})
}

// A server misses that its replica is released, and is chosen again before it returns.
func TestReplicaFromBeforeAScaleDownBringsNothingBack(t *testing.T) {
	playStorages(t, 1, func(c *scene, storage string) {
		c.create("S", storage, 3)
		c.publish("S", 1, 20)
		lagging := c.rest("S")[2]
		lagging.ExpectRemoval()
		c.away(30*time.Second, lagging)
		c.Sleep(3 * time.Second)
		c.insist(scaling("S", storage, 1))
		c.rest("S")
		c.call("STREAM.PURGE.S", `{"seq":16}`, nil)
		c.insist(scaling("S", storage, 3))
		c.publish("S", 21, 25)
		var info api.StreamInfo
		c.call("STREAM.INFO.S", "", &info)
		absent := func(p *api.PeerInfo) bool { return p.Name == lagging.Name() && p.Offline && !p.Current }
		c.require(slices.ContainsFunc(info.Cluster.Replicas, absent), "%+v", info.Cluster)
		c.rest("S")
		c.lead("S", lagging)
		c.expect("S", 16, 25)
	})
}
