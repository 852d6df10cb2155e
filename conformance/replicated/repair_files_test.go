package replicated

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"peregrine/conformance/harness"
)

// One server loses the file of a block, another one its end with the index, and the third one its beginning and its
// index. Each fetches the messages from the others, and keeps its replica.
func TestDifferentBlocksOfAllReplicasAreFetchedAgain(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster)
	c.create("")
	want := fillNoise(c)
	for _, i := range cluster.All() { // writes the blocks
		cluster.Stop(i)
		cluster.Start(i)
		cluster.AwaitHealth(cluster.All()...)
	}
	cluster.Kill(cluster.All()...)
	for i, change := range []func(string, []byte) error{
		func(path string, _ []byte) error { return os.Remove(path) },
		func(path string, content []byte) error { return os.Truncate(path, int64(inMessage(40)(content))) },
		func(path string, content []byte) error {
			clear(content[:inMessage(20)(content)])
			clear(content[bytes.LastIndex(content, []byte("PGCK\x01\x02")):][:64])
			return os.WriteFile(path, content, 0o600)
		},
	} {
		damageBlocksWith(c, i, "message 000001 ", change)
	}
	cluster.Start(cluster.All()...)
	cluster.AwaitHealth(cluster.All()...)
	c = c.via(0)
	c.onEach(func() { c.equalBodies(want, readAll(c, len(want))) })
	for _, s := range cluster.Servers {
		c.await("a repair", func() error { return c.differs("true", s.Log.Count(`has repaired \d+ damaged messages`) > 0) })
		c.equal("0", s.Log.Count("replaces the replica"))
	}
}

// The commit log of each server is damaged in another message. A rescue takes each message from a server that has it.
func TestRescueMergesTheLogsOfAllReplicas(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster)
	c.create("")
	want := fillNoise(c)
	c.sibling("later").create("") // the meta group has a record behind the damage
	c.sibling("later").current()
	cluster.Kill(cluster.All()...)
	for _, i := range cluster.All() {
		flipped := 0
		for path := range files(cluster.Dir(i)) {
			content, err := os.ReadFile(path)
			c.must(err)
			if at := bytes.Index(content, fmt.Appendf(nil, "message %06d ", 10+15*i)); at >= 0 && filepath.Ext(path) == ".log" {
				content[at]++
				c.must(os.WriteFile(path, content, 0o600))
				flipped++
			}
		}
		c.equal("true", flipped > 0)
	}
	cluster.Start(cluster.All()...)
	c = c.via(0)
	c.forceRescue("fill its gaps up to sequence 60")
	c.rests(3)
	c.onEach(func() { c.equalBodies(want, readAll(c, len(want))) })
	for _, s := range cluster.Servers {
		c.equal("0", s.Log.Count("damaged on all replicas"))
	}
}
