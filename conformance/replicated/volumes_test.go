package replicated

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// unmount takes the directory from a server that is not running. mount gives it back, in place of the present one.
func (c *client) unmount(server int) (mount func()) {
	c.Helper()
	volume := filepath.Join(c.TempDir(), "volume")
	c.must(os.Rename(c.cluster.Dir(server), volume))
	return func() {
		c.cluster.Wipe(server)
		c.must(os.Rename(volume, c.cluster.Dir(server)))
	}
}

// isRefused is expect for an error after which a client would try again.
func (c *client) isRefused(code int, m *nats.Msg) {
	c.Helper()
	c.await(fmt.Sprint("error ", code, " for ", m.Subject), func() error {
		a, _ := c.once(m, attempt) // the code tells
		return c.differs(fmt.Sprint(code), a.Error.Code)
	})
}

// isOffline waits until the stream is reported as offline, and checks that it acknowledges nothing.
func (c *client) isOffline() {
	c.Helper()
	c.isRefused(10118, c.call("STREAM.INFO.§", ""))
	if a, err := c.once(c.entry("a", ""), attempt); err == nil && a.Error.Code == 0 {
		c.Fatalf("an offline stream acknowledges sequence %d", a.Seq)
	}
}

func TestStreamWaitsForItsVolume(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, tagged(3))
	c := connect(t, cluster, 0)
	single, shrunk, memory, replicated := c.sibling("single"), c.sibling("shrunk"), c.sibling("memory"), c.sibling("replicated")
	memory.storage = "memory"
	memory.create(`"num_replicas":1,` + placed("n2"))
	single.create(`"num_replicas":1,` + placed("n2"))
	shrunk.create("")
	replicated.create("")
	kept := []*client{single, shrunk, replicated}
	for _, s := range kept {
		s.durable("C", `"num_replicas":1`)
		s.fill(3, "a")
		s.take("C", 1)
	}
	shrunk.lead(theStream, 2)
	shrunk.equal("[n2]", shrunk.scale(1, ""))

	cluster.Stop(2)
	mount := c.unmount(2)
	for range 2 { // each start has a new empty directory
		cluster.Wipe(2)
		cluster.Start(2)
		c.healthSays(`its only replica is in another data directory of server "n2". Start that server with the right volume`, 2)
		single.isOffline()
		shrunk.isOffline()
		single.isRefused(10118, single.stream("UPDATE", `"num_replicas":3`))
		memory.publish("a", "")
		replicated.stands("C", position{delivered: 1, ackFloor: 1, unacked: 0, pending: 2})
		cluster.Stop(2)
	}
	mount()
	cluster.Start(2)
	cluster.AwaitHealth(cluster.All()...)
	for _, s := range kept {
		s.equal("4 [2]", s.publish("a", "").Seq, s.take("C", 1))
	}
}

func TestOperatorGivesUpALostVolume(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, tagged(3))
	c := connect(t, cluster, 0)
	deleted, removed, last := c.sibling("deleted"), c.sibling("removed"), c.sibling("last")
	for _, s := range []*client{deleted, removed, last} {
		s.create(`"num_replicas":1,` + placed("n2"))
		s.fill(3, "a")
		s.update(`"num_replicas":1`)
	}
	cluster.Kill(2)
	cluster.Wipe(2)
	cluster.Start(2)
	c.healthSays("another data directory", 2)

	// The present directory of n2 may be given up, so new streams avoid it.
	for i := range 3 {
		if home := c.sibling(fmt.Sprint(i)).create(`"num_replicas":1`).Cluster.Leader; home == "n2" {
			t.Error("a new stream is on n2")
		}
	}
	deleted.deletes("STREAM.DELETE.§", "")
	deleted.create(`"num_replicas":1,` + placed("n2"))
	deleted.equal("1", deleted.publish("a", "").Seq)
	removed.isRefused(10118, removed.call("STREAM.PEER.EVACUATE.§", peer("n2")))
	removed.api("STREAM.PEER.REMOVE.§", peer("n2"))
	removed.equal("1", removed.publish("a", "").Seq)
	last.isOffline()

	cluster.Stop(2)
	c.operator(0).order("SERVER.REMOVE", peer("n2"))
	last.equal("1", last.publish("a", "").Seq)
	cluster.Start(2)
	cluster.AwaitHealth(cluster.All()...)
}

func TestReplicatedStreamWaitsForOneOfItsVolumes(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, tagged(5))
	c := connect(t, cluster, 0)
	lost := c.sibling("lost")
	for _, s := range []*client{c, lost} {
		s.create(`"num_replicas":2,` + placed("!n0", "!n1", "!n2"))
		s.fill(3, "a")
		s.current()
	}
	c.operator(0).metaShows(0, "cluster_size", "5")
	cluster.Stop(3, 4)
	mount := c.unmount(3)
	cluster.Wipe(4)
	cluster.Start(3, 4)
	logged := func(text string) {
		harness.Poll(t, text, func() bool {
			return slices.ContainsFunc(cluster.Servers, func(s *harness.Server) bool { return s.Log.Count(c.expand(text)) > 0 })
		})
	}
	logged("§' is offline, because none of its servers has its files")
	c.healthSays("Start its servers with the right volumes", 3, 4)
	lost.api("STREAM.RESCUE.§", `{"force":true}`)
	lost.equal("1", lost.publish("a", "").Seq)

	cluster.Stop(3)
	mount()
	cluster.Start(3)
	logged("§' is offline, because all its replicas are damaged")
	c.api("STREAM.RESCUE.§", `{"force":true}`)
	c.equal("4", c.publish("a", "").Seq)
	cluster.AwaitHealth(cluster.All()...)
}
