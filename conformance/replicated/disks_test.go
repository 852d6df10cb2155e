package replicated

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// files returns the sizes of all files below a folder.
func files(dir string) map[string]int64 {
	sizes := map[string]int64{}
	filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() { // a running server may remove a file at any time
			if info, err := entry.Info(); err == nil {
				sizes[path] = info.Size()
			}
		}
		return nil
	})
	return sizes
}

// A rolling restart that waits for /healthz may replace each disk.
func TestRollingWipe(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster)
	streams := sized(20, 50)
	for i := range streams {
		s := c.sibling(fmt.Sprint("n", i))
		s.storage = []string{"file", "memory"}[i%2]
		s.create("")
		s.durable("C", "")
		s.fill(3, "a")
		s.take("C", 1)
	}
	for i := range 3 {
		cluster.AwaitHealth(cluster.All()...)
		cluster.Stop(i)
		cluster.Wipe(i)
		cluster.Start(i)
		cluster.AwaitHealth(i)
	}
	for i := range streams {
		s := c.sibling(fmt.Sprint("n", i))
		s.holds(extent{messages: 3, first: 1, last: 3})
		s.equal("4 [2]", s.publish("a", "").Seq, s.take("C", 1))
	}
}

// Damage in the files of one replica reaches neither clients nor other replicas.
func TestDamagedReplica(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster, 0)
	c.create("")
	const mark = "a text that shows where the message is stored"
	c.fill(3, "a")
	c.publish("a", mark)
	c.fill(3, "a")
	c.current()
	want := c.content()
	cluster.Stop(2)
	damaged := 0
	for path := range files(cluster.Dir(2)) {
		data, err := os.ReadFile(path)
		c.must(err)
		if text := string(data); strings.Contains(text, mark) {
			c.must(os.WriteFile(path, []byte(strings.ReplaceAll(text, mark, strings.ToUpper(mark))), 0o600))
			damaged++
		}
	}
	c.equal("true", damaged > 0)
	cluster.Start(2)
	cluster.AwaitHealth(2)
	c.lead(theStream, 2)
	c.equal(want, c.content())
	cluster.AwaitHealth(cluster.All()...)
	c.agree(extent{messages: 7, first: 1, last: 7})
}

// Streams in memory come back empty, with their consumers. A stream that was deleted meanwhile stays deleted.
func TestRestartOfAll(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster, 0)
	memory, deleted, fresh := c.sibling("memory"), c.sibling("deleted"), c.sibling("fresh")
	memory.storage = "memory"
	for _, s := range []*client{memory, deleted} {
		s.create("")
		s.durable("C", "")
		s.fill(2, "a")
		s.current()
	}
	cluster.Kill(2)
	deleted.await("the deletion", func() error {
		deleted.once(deleted.call("STREAM.DELETE.§", ""), attempt) // the next request shows the result
		a, _ := deleted.once(deleted.call("STREAM.INFO.§", ""), attempt)
		return deleted.differs("10059", a.Error.Code)
	})
	fresh.create("")
	cluster.Kill(0, 1)
	cluster.Start(cluster.All()...)
	cluster.AwaitHealth(cluster.All()...)
	c.equal("2", c.api("STREAM.NAMES", "").Total)
	c.equal("1 0", fresh.publish("a", "").Seq, memory.info().State.Msgs)
	seq := memory.publish("a", "").Seq
	c.equal(fmt.Sprint([]uint64{seq}), memory.take("C", 1))
}

// Streams that come and go leave no files and no subscriptions.
func TestCyclesLeaveNothing(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster, 0)
	const cycles = 20
	count := func() (n int) {
		for i, s := range cluster.Servers {
			n += len(files(cluster.Dir(i))) + int(harness.Page(t, s, "/varz")["subscriptions"].(float64))
		}
		return n
	}
	before := 0
	for i := range cycles + 1 {
		s := c.sibling(fmt.Sprint("n", i))
		s.create(`"allow_direct":true`)
		s.durable("C", "")
		s.fill(1, "a")
		s.api("STREAM.DELETE.§", "")
		if i == 0 {
			before = count()
		}
	}
	c.await("the cleanup", func() error {
		if after := count(); after >= before+cycles {
			return fmt.Errorf("%d files and subscriptions have become %d", before, after)
		}
		return nil
	})
}

// A full server refuses messages, and takes them again after a purge.
func TestFullServers(t *testing.T) {
	t.Parallel()
	o := options(3)
	o.JetStream = "max_file_store: 2MB, max_memory_store: 2MB"
	cluster := harness.StartCluster(t, o)
	for _, storage := range []string{"file", "memory"} {
		c := connect(t, cluster)
		c.storage = storage
		c.create("")
		stored := 0
		for ; ; stored++ {
			a, err := c.request(c.entry("a", strings.Repeat("x", 256<<10)))
			c.must(err)
			if a.Error.Code != 0 {
				c.says(a, "insufficient resources")
				break
			}
			c.equal("true", stored < 9)
		}
		c.agree(extent{messages: stored, first: 1, last: stored})
		c.api("STREAM.PURGE.§", "")
		c.await("room", func() error {
			_, err := store(c, "after the purge")
			return err
		})
	}
}
