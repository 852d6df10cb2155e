package replicated

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// damageBlocksWith changes the block files of a server that have a text.
func damageBlocksWith(c *client, server int, text string, change func(path string, content []byte) error) {
	c.Helper()
	damaged := 0
	for path := range files(c.cluster.Dir(server)) {
		content, err := os.ReadFile(path)
		c.must(err)
		if filepath.Ext(path) == ".blk" && bytes.Contains(content, []byte(text)) {
			c.must(change(path, content))
			damaged++
		}
	}
	c.equal("true", damaged > 0)
}

// forceRescue waits until the offer of a rescue has a text, and takes it.
func (c *client) forceRescue(offer string) {
	c.Helper()
	c.await("the offer of a rescue", func() error {
		a, _ := c.once(c.call("STREAM.RESCUE.§", "{}"), attempt)
		return c.differs("10224 true", a.Error.Code, strings.Contains(a.Error.Description, offer))
	})
	c.await("the rescue", func() error {
		c.once(c.call("STREAM.RESCUE.§", `{"force":true}`), attempt) // the next request shows the result
		_, err := c.once(c.call("STREAM.INFO.§", ""), attempt)
		return err
	})
}

// export runs peregrine store export for a server, and checks its status and its output.
func (c *client) export(server, status int, want string, args ...string) {
	c.Helper()
	command := exec.CommandContext(c.Context(), harness.Binary(c.T, harness.Peregrine),
		append([]string{"store", "export", "-c", c.cluster.Dir(server) + ".conf"}, args...)...)
	output, _ := command.CombinedOutput() // the status tells
	for text := range strings.SplitSeq(c.expand(want), "|") {
		if command.ProcessState.ExitCode() != status || !strings.Contains(string(output), text) {
			c.Fatalf("%v: want the status %d and %q, got %v:\n%s", args, status, text, command.ProcessState, output)
		}
	}
}

// alone returns a client of the same stream on a single server.
func (c *client) alone(dir, jetStream string) *client {
	c.Helper()
	other := *c
	config := harness.File(c.T, "single.conf", fmt.Sprintf("jetstream { store_dir: %q\n%s }", dir, jetStream))
	other.nc = harness.Connect(c.T, harness.Start(c.T, harness.Peregrine, "-c", config))
	return &other
}

// The block with the first messages is gone on all servers. The later messages and the acknowledgement are only in the log.
func TestRescueOfAStreamWhoseReplicasAreAllDamaged(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, options(3))
	c := connect(t, cluster)
	c.create("")
	c.publish("a", "an early message")
	c.fill(2, "a")
	c.current()
	cluster.StopInTurn() // writes the blocks
	cluster.Start(cluster.All()...)
	cluster.AwaitHealth(cluster.All()...)
	c.says(c.expect(10224, c.call("STREAM.RESCUE.§", `{"force":true}`)), "sound or down")
	c.durable("C", `"filter_subject":"§.b"`)
	c.fill(2, "b")
	c.equal("[4]", c.take("C", 1))
	last := c.entry("b", "the last message")
	c.expect(0, last)
	c.current() // the exports below need all entries on the first server
	cluster.Kill(cluster.All()...)
	for _, i := range cluster.All() {
		damageBlocksWith(c, i, "an early message", func(path string, _ []byte) error { return os.Remove(path) })
	}
	rest := filepath.Join(t.TempDir(), "rest")
	c.export(0, 2, "LOST: $G > §: the messages 1 to 3 are damaged|--accept-loss", rest)
	c.export(0, 0, "LOST is left out", "--accept-loss", rest)

	cluster.Start(cluster.All()...)
	c.forceRescue("3 messages up to sequence 6")
	c.rests(3)
	c.agree(extent{messages: 3, first: 4, last: 6})
	c.equal("6 [5 6] 7", c.expect(0, last).Seq, c.take("C", 2), c.publish("a", "").Seq)

	// The quarantine has the damaged replica with its entries from the log.
	c.await("the quarantine", func() error {
		found, err := filepath.Glob(filepath.Join(cluster.Dir(0), "jetstream", "quarantine", "*", "entries.tail"))
		c.must(err)
		return c.differs("1", len(found))
	})
	cluster.Stop(0)
	kept := filepath.Join(t.TempDir(), "kept")
	c.export(0, 0, "streams: 1, consumers: 1", "--quarantine", "--accept-loss", kept)
	single := c.alone(kept, "")
	single.equal("[5] 4", single.take("C", 1), single.info().State.FirstSeq)
}

// A member that was killed becomes a single server with all that it had, also with encryption.
func TestExportOfAMember(t *testing.T) {
	t.Parallel()
	const key = `key: "a key for tests"`
	o := tagged(3)
	o.JetStream += ", " + key
	cluster := harness.StartCluster(t, o)
	c := connect(t, cluster, 0)
	one, elsewhere, memory, copied, removed := c.sibling("one"), c.sibling("elsewhere"), c.sibling("memory"), c.sibling("copied"),
		c.sibling("removed")
	memory.storage = "memory"
	c.create(placed("left") + `,"compression":"s2"`)
	one.create(`"num_replicas":1,` + placed("n0"))
	elsewhere.create(`"num_replicas":1,` + placed("n1"))
	memory.create(`"num_replicas":1,` + placed("n0"))
	memory.durable("C", "") // only its definition is on disk
	c.sibling("volatile").create(`"storage":"memory"`)
	copied.create(fmt.Sprintf(`"sources":[{"name":%q}]`, one.name))
	removed.create(`"num_replicas":1,` + placed("n0"))
	for _, s := range []*client{c, one, removed} {
		s.durable("C", `"num_replicas":1`)
		s.fill(4, "a", "b")
		s.equal("[1] 2", s.take("C", 1), s.next("C").seq)
	}
	removed.update(`"num_replicas":1`)
	cluster.Stop(0) // the replica of a connected server would move
	removed.via(1).order("STREAM.PEER.REMOVE.§", peer("n0"))
	cluster.Start(0)
	cluster.AwaitHealth(cluster.All()...)
	removed.leaves("n0", 1)
	removed.scale(3, "") // the old data moves to quarantine
	copied.holds(extent{messages: 4, first: 1, last: 4})
	copied.api("STREAM.PURGE.§", "")
	copied.current()
	c.durable("M", `"mem_storage":true,"num_replicas":3`)
	c.api("STREAM.MSG.DELETE.§", `{"seq":3}`)
	c.lead(theStream, 1)
	last := c.entry("a", "the last message")
	c.expect(0, last)
	want := c.content()
	c.current()
	dir := filepath.Join(t.TempDir(), "single")
	c.export(0, 4, "stop its server first", dir)
	cluster.Kill(cluster.All()...)

	before := fmt.Sprint(files(cluster.Dir(0)))
	c.export(0, 0, "Dry run|streams: 4", "--dry-run", dir)
	c.export(0, 3, "exists already", cluster.Dir(1))
	c.export(0, 3, "lies within", filepath.Join(cluster.Dir(0), "jetstream", "inner"))
	c.export(0, 0, "§elsewhere: not included|§memory: not included|§volatile: not included|Other members may have later messages", dir)
	c.export(0, 3, "exists already", dir)
	c.export(0, 0, "§removed|streams: 1", "--quarantine", dir+"2")
	c.equal(before, files(cluster.Dir(0)))

	single := c.alone(dir, key)
	single.equal(want, single.content())
	single.stands("C", position{delivered: 2, ackFloor: 1, unacked: 1, pending: 2})
	single.equal("true 6 [1]", single.expect(0, last).Duplicate, single.publish("a", "").Seq, single.take("M", 1))
	single.update(`"num_replicas":1,"description":"edited"`)
	single.sibling("one").stands("C", position{delivered: 2, ackFloor: 1, unacked: 1, pending: 2})
	single.sibling("one").publish("a", "")
	single.sibling("copied").holds(extent{messages: 1, first: 5, last: 5}) // the source goes on at its position
	single.sibling("removed").holds(extent{messages: 0, first: 0, last: 0})
	single = removed.alone(dir+"2", key)
	single.holds(extent{messages: 4, first: 1, last: 4})
	single.stands("C", position{delivered: 2, ackFloor: 1, unacked: 1, pending: 2})

	cluster.Start(cluster.All()...) // the member is still a member
	cluster.AwaitHealth(cluster.All()...)
	c.agree(extent{messages: 4, first: 1, last: 5})
	cluster.Stop(0) // the meta state gets encrypted files
	c.export(0, 0, "§elsewhere: not included", "--dry-run", dir+"3")
}
