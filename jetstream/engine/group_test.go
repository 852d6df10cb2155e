package engine

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/base/fields"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// encrypted also sets a sync interval, which groups must not wait for.
func encrypted(c *cluster) {
	c.options.Keys = []store.Key{store.DeriveKey(store.ChaCha, "secret", "engine", "")}
	c.stream.Keys, c.stream.Compress, c.options.Log.SyncInterval = c.options.Keys, true, time.Hour
}

// storages runs a test for groups in files, in encrypted files and in memory.
func storages(t *testing.T, test func(t *testing.T, c *cluster)) {
	storagesWith(t, func(*cluster) {}, test)
}

func storagesWith(t *testing.T, also func(*cluster), test func(t *testing.T, c *cluster)) {
	for name, change := range map[string]func(*cluster){
		"files":     func(*cluster) {},
		"encrypted": encrypted,
		"memory":    func(c *cluster) { c.stream.Memory = true },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1, func(c *cluster) { change(c); also(c) })
			c.create(1)
			test(t, c)
		})
	}
}

func TestGroupFollowersEqualTheLeaderAndTakeOver(t *testing.T) {
	storages(t, func(t *testing.T, c *cluster) {
		for i := range 120 {
			m := c.commit(1, c.anything)
			if i%10 == 0 {
				must(t, m.g.Raft().Transfer(0))
				m.n.s.Ring()
				c.until("another leader", func() bool { return !m.g.Leads() })
			}
		}
		c.commit(1, func(g *Group) { g.Tell([]byte("hello")) })
		c.agree(1)
		for _, n := range c.nodes {
			m := n.replicas[1]
			if m.replaced > 0 || m.stopped != nil {
				t.Errorf("node %d: %d reloads, stopped by %v", n.id, m.replaced, m.stopped)
			}
			if !m.g.Leads() && !slices.Equal(m.told, []string{"hello"}) {
				t.Errorf("node %d was told %q", n.id, m.told)
			}
		}
	})
}

// G1, G2, G3: a leader without a quorum acknowledges nothing, and its checkpoint holds nothing of that.
func TestGroupReloadsWhenItsEntriesAreOverwritten(t *testing.T) {
	storages(t, func(t *testing.T, c *cluster) {
		for round := range 4 {
			for range 25 * round {
				c.commit(1, c.anything)
			}
			c.agree(1)
			old := c.leader(1)
			before, safe := old.replaced, old.g.Safe()
			old.write(func(g *Group) {
				old.n.isolate(true)
				c.publish(20, 500)(g)
				c.anything(g)
				g.wantCheckpoint()
			})
			c.until("the end of the leadership", func() bool { return !old.g.Leads() })
			if old.g.Safe() != safe || old.g.Readable() {
				t.Fatalf("without a quorum: safe %d after %d, readable %v", old.g.Safe(), safe, old.g.Readable())
			}
			c.commit(1, c.anything)
			old.n.isolate(false)
			c.agree(1)
			if old.replaced != before+1 || old.stopped != nil {
				t.Fatalf("%d reloads, stopped by %v", old.replaced-before, old.stopped)
			}
		}
	})
}

func TestGroupSurvivesRestartsOfAll(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.create(1)
	for round := range 6 {
		for range 20 * round {
			c.commit(1, c.anything)
		}
		c.commit(1, func(g *Group) { must(t, g.Stream().Messages.SetLimits(store.Limits{MaxMsgs: 40, IgnoreTTL: true})) })
		want := c.agree(1)
		for _, n := range c.nodes {
			if round%2 == 0 {
				n.crash(0.5)
			} else {
				n.close()
			}
		}
		for _, n := range c.nodes {
			n.open()
			if !n.report.Clustered {
				t.Fatal("the report does not say that the directory has groups")
			}
		}
		if got := c.agree(1); got != want {
			t.Fatalf("round %d: %s", round, difference(want, got))
		}
	}
}

// bury ends the leadership of a replica with a change that no other replica gets, and waits for its reload.
func (c *cluster) bury(old *member, change func(*Group)) {
	c.t.Helper()
	id, before := old.g.Spec().Group, old.replaced
	old.write(func(g *Group) { old.n.isolate(true); change(g) })
	c.until("the end of the leadership", func() bool { return !old.g.Leads() })
	c.commit(id, c.publish(1, 10))
	old.n.isolate(false)
	c.until("a reload", func() bool { return old.replaced > before })
}

func TestGroupSplitsALargeChange(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.options.Log = commitlog.Options{SettleAfter: -1, SegmentBytesMin: 8 << 20} })
	c.create(1)
	before := c.leader(1).g.Raft().Tip()
	m := c.commit(1, c.publish(1, 2*entryBytes+1000))
	if n := m.g.Raft().Tip() - before; n != 3 {
		t.Fatalf("%d entries", n)
	}
	c.agree(1)
}

// A run that a new leader has cut changes nothing, and a checkpoint within a run keeps its beginning.
func TestRunOfEntries(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.stream.Memory = true })
	c.create(1)
	g := c.leader(1).g
	packed := func(value []byte) (pieces [][]byte) {
		entry := appendRecord(beginEntry(nil, 0), 0, recordValue, valueHead("v", value), value)
		for piece := range entriesOf(endEntry(entry, g.Stream().Messages), 0) {
			pieces = append(pieces, slices.Clone(piece))
		}
		return pieces
	}
	large := bytes.Repeat([]byte("0123456"), entryBytes/5)
	x, _ := g.newContent()
	x.apply(raft.Entry{Index: 5, Term: 2, Data: packed(large)[0]})
	restored, _ := g.newContent()
	_, err := restored.replay(store.Origin{}, x.freeze().records())
	must(t, err)
	restored.apply(raft.Entry{Index: 6, Term: 2, Data: packed(large)[1]})
	if restored.err != nil || !bytes.Equal(restored.values["v"], large) {
		t.Fatalf("after a checkpoint: %d bytes, %v", len(restored.values["v"]), restored.err)
	}
	if x.values != nil {
		t.Fatal("the beginning of a run was applied")
	}
	x.apply(raft.Entry{Index: 7, Term: 3, Data: packed([]byte("new"))[0]})
	if x.err != nil || string(x.values["v"]) != "new" || x.run.packed != nil {
		t.Fatalf("after a cut run: %v", x.err)
	}
	x.apply(raft.Entry{Index: 8, Term: 3, Data: packed(large)[1]})
	if !errors.Is(x.err, ErrCorrupt) {
		t.Fatalf("the end of a run alone: %v", x.err)
	}
}

// The leader pauses a purge and proposes nothing meanwhile. The followers pause it, too.
func TestGroupPausesLongChanges(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.stream.Options = store.Options{} })
	c.history = nil
	c.create(1)
	m := c.commit(1, c.publish(6000, 0))
	c.agree(1)
	tip, pauses := m.g.Raft().Tip(), 0
	m.g.Stream().Messages.Pace(func(int) {
		m.g.wantCheckpoint()
		c.run(time.Millisecond)
		if m.g.Raft().Tip() != tip {
			t.Fatal("an entry was proposed during a pause")
		}
		pauses++
	})
	_, err := m.g.Stream().Messages.Purge(store.Purge{Keep: 10})
	must(t, err)
	m.g.Stream().Messages.Pace(nil)
	m.n.s.Ring()
	follower, steps := c.nodes[int(m.n.id)%3].replicas[1].g, 0
	for c.step() {
		if follower.Stream().Messages.Paused() && !follower.Readable() {
			steps++
		}
	}
	c.agree(1)
	if pauses < 10 || steps < 5 {
		t.Fatalf("the leader has paused %d times, a follower for %d steps", pauses, steps)
	}
}

// G2: a change outside of a leadership is given up.
func TestGroupReloadsAfterAStrayChange(t *testing.T) {
	storages(t, func(t *testing.T, c *cluster) {
		c.commit(1, c.publish(3, 10))
		want, m := c.agree(1), c.follower(1)
		m.n.do(func() { c.publish(1, 10)(m.g) })
		c.until("a reload", func() bool { return m.replaced > 0 })
		if got := c.agree(1); got != want {
			t.Fatal(difference(want, got))
		}
	})
}

func TestGroupKeepsMessageIDs(t *testing.T) {
	storagesWith(t, forgetful, func(t *testing.T, c *cluster) {
		keep := func(id string) func(*Group) {
			return func(g *Group) {
				_, last := g.Stream().Messages.Bounds()
				must(t, g.Stream().Messages.Skip(last+1, c.now))
				g.KeepID([]byte(id), last+1, c.now, c.now+int64(time.Minute))
			}
		}
		check := func(want string, from store.Seq) {
			t.Helper()
			c.agree(1)
			for _, n := range c.nodes {
				g, got := n.replicas[1].g, ""
				g.KeptIDs(func(id []byte, seq store.Seq, _ int64) { got += fmt.Sprintf("%s%d", id, seq) })
				if got != want || g.KeptFrom() != from {
					t.Fatalf("node %d has %q from %d, want %q from %d", n.id, got, g.KeptFrom(), want, from)
				}
			}
		}
		c.commit(1, keep("a"))
		c.commit(1, (*Group).wantCheckpoint)
		behind := c.follower(1).n
		behind.isolate(true)
		c.commit(1, keep("b"))
		behind.isolate(false)
		check("a1b2", 1)
		c.bury(c.leader(1), keep("lost"))
		check("a1b2", 1)
		c.run(2 * time.Minute)
		check("", 3)
	})
}

func TestCheckpointBoundsMessageIDs(t *testing.T) {
	var k keptIDs
	id := make([]byte, 1000)
	for seq := range store.Seq(3 * idsSaved / len(id)) {
		k.replay(recordID, &fields.Reader{Rest: append(fields.Append(nil, 100, uint64(seq+1), 1, uint64(len(id))), id...)})
	}
	from, chunks := k.newest(idsSaved)
	first, _, _ := readID(&fields.Reader{Rest: chunks[0].ids})
	if size := len(chunks) * idChunkBytes; size < idsSaved || size > idsSaved+2*idChunkBytes || from != first {
		t.Fatalf("%d bytes from %d; the first id is that of %d", size, from, first)
	}
}

func TestFirstGroupRaisesTheVersion(t *testing.T) {
	c := newCluster(t, 1, nil)
	n := c.nodes[0]
	version := func(disk vfs.FS) uint16 {
		b, err := vfs.ReadFile(disk, catalogNames[0], catalogMax)
		must(t, err)
		return little.Uint16(b[4:])
	}
	n.do(func() { n.s.CreateStream([]byte("alone"), StreamOptions{}, func(*StreamAsset, error) {}) })
	c.run(time.Second)
	n.close()
	n.open()
	if version(n.disk) != 1 || n.report.Clustered {
		t.Fatalf("version %d without a group", version(n.disk))
	}
	c.create(1)
	for n.replicas[1] == nil {
		c.step()
	}
	if v := version(n.disk.Clone().Crash(c.r, simfs.CrashOptions{})); v != 2 {
		t.Fatalf("version %d is on disk at the first record of a group", v)
	}
}

// The replay of a new group does not depend on the options that its application gives at the opening.
func TestGroupRemembersItsFirstLimits(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.stream.Options.Limits.MaxMsgs, c.stream.Options.FirstSeq = 2, 100 })
	c.create(2) // the next write of the catalog, which needs all folders, comes seconds after this one
	c.commit(2, c.publish(1, 10))
	c.create(1)
	c.commit(1, c.publish(5, 10))
	m := c.commit(1, c.publish(1, 10))
	if m.g.Stream().unfiled == nil {
		t.Fatal("the stream has a folder already")
	}
	c.stream.Options = store.Options{}
	m.n.crash(0)
	m.n.open()
	must(t, m.n.replicas[1].g.Err())
	c.agree(1)
}

func TestGroupInMemoryKeepsOnlyItsConsumers(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.stream.Memory = true })
	c.create(1)
	c.commit(1, func(g *Group) {
		c.publish(3, 10)(g)
		st, s := g.Stream(), g.Stream().Shard()
		for _, name := range []string{"deleted", "changed", "kept"} {
			x, err := s.CreateConsumer(st, []byte(name))
			must(t, err)
			if name == "deleted" {
				s.DeleteConsumer(x)
			} else if name == "changed" {
				s.UpdateConsumer(x, []byte("new"))
			}
		}
	})
	c.bury(c.leader(1), func(g *Group) { g.Stream().Shard().CreateConsumer(g.Stream(), []byte("never committed")) })
	c.agree(1)
	c.run(time.Second)
	for _, n := range c.nodes {
		n.crash(0)
		n.open()
		g, got := n.replicas[1].g, ""
		g.Stream().Consumers(func(x *ConsumerAsset) { got += string(x.Meta()) + " " })
		if !errors.Is(g.Err(), raft.ErrLostState) || got != "new kept " || len(n.report.Broken) > 0 {
			t.Fatalf("node %d: %v, consumers %q, broken %v", n.id, g.Err(), got, n.report.Broken)
		}
		n.do(func() { n.s.DeleteGroup(g, true) })
		c.run(time.Second)
		n.close()
		n.open()
		if n.e.catalog.len() != 0 {
			t.Fatalf("%d entries after the deletion", n.e.catalog.len())
		}
	}
}

// The first attempts to write the tail find no room. Options.Salvage then finds the messages that were only in the log.
func TestGroupInQuarantineCanBeOpened(t *testing.T) {
	full := true
	c := newCluster(t, 1, func(c *cluster) {
		c.hook = func(*node) simfs.Hook {
			return func(call simfs.Call) simfs.Fault {
				if full && call.Op == simfs.OpWrite && strings.Contains(call.Name, tailEnding) {
					return simfs.Fault{Err: syscall.ENOSPC}
				}
				return simfs.Fault{}
			}
		}
	})
	c.create(1)
	m := c.commit(1, c.publish(3, 100))
	n, want := m.n, dumpGroup(t, m.g)
	n.do(func() { n.s.DeleteGroup(m.g, true) })
	c.run(5 * time.Second)
	if n.e.catalog.len() != 1 {
		t.Fatal("the group has left the catalog without its tail")
	}
	full = false
	c.until("the move", func() bool { return n.e.catalog.len() == 0 })
	c.run(time.Second)
	n.crash(0)
	o := c.options
	o.Salvage = true
	e, report, err := Open(n.disk, o)
	must(t, err)
	if len(report.Revived) != 1 {
		t.Fatalf("%+v", report)
	}
	if got := dumpGroup(t, e.shards[0].Stream(report.Revived[0]).Group()); got != want {
		t.Fatal(difference(want, got))
	}
}

func TestDeletedGroupCanBeKept(t *testing.T) {
	for _, crash := range []bool{false, true} {
		c := newCluster(t, 1, nil)
		c.create(1)
		m := c.commit(1, c.publish(30, 1000))
		m.n.close()
		m.n.open()
		n, g := m.n, m.n.replicas[1].g
		n.do(func() { n.s.DeleteGroup(g, true) })
		for n.e.catalog.find(g.Stream().id) != nil || n.s.writer.synced < n.s.writer.mark {
			c.step()
		}
		if crash {
			n.crash(0)
			n.open()
		}
		c.run(time.Second)
		if size := sizeOf(t, n.disk, quarantineDir); size < 30_000 || len(n.s.list) != 0 {
			t.Fatalf("crash %v: %d bytes in quarantine, %d streams", crash, size, len(n.s.list))
		}
	}
}

func TestGroupOverwritesErasedMessages(t *testing.T) {
	secret := []byte("a secret that was published by mistake")
	c := newCluster(t, 1, forgetful)
	c.create(1)
	c.commit(1, func(g *Group) {
		c.publish(5, 100)(g)
		_, err := g.Stream().Messages.Append(&store.Message{Subject: []byte("s"), Payload: secret})
		must(t, err)
		c.publish(5, 100)(g)
	})
	c.agree(1)
	behind := c.follower(1).n // learns of the erasure from a snapshot
	behind.isolate(true)
	c.commit(1, func(g *Group) { must(t, g.Stream().Messages.Erase(6)) })
	c.run(time.Minute)
	behind.isolate(false)
	c.agree(1)
	c.run(time.Minute)
	for _, n := range c.nodes {
		for name, data := range contents(t, n.disk, ".") {
			if strings.Contains(data, string(secret)) {
				t.Errorf("node %d has the message in %s", n.id, name)
			}
		}
	}
}

func TestReplayOfAnEntryDoesNotAllocate(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.stream = StreamOptions{} })
	c.history = nil
	c.create(1)
	g := c.leader(1).g
	follower, _ := g.newContent()
	x, err := g.Stream().Shard().CreateConsumer(g.Stream(), []byte("c"))
	must(t, err)
	m := store.Message{Subject: []byte("s"), Payload: make([]byte, 16)}
	turn := func() {
		for range 10 {
			seq, _ := g.Stream().Messages.Append(&m)
			x.State.Put(store.PendingMessage{Stream: seq})
			x.State.Settle(seq - 5)
		}
		x.State.Commit()
		g.open = endEntry(g.open, g.Stream().Messages)
		follower.apply(raft.Entry{Index: 2, Term: 2, Data: g.open})
		g.dropOpen()
	}
	if n := testing.AllocsPerRun(1000, turn); (n > 0 && !raced) || follower.err != nil {
		t.Fatalf("%v allocations for capturing and replaying a turn; %v", n, follower.err)
	}
}

// FuzzGroupEntry gives a replica any bytes as an entry, as a checkpoint and as a snapshot.
func FuzzGroupEntry(f *testing.F) {
	c := newCluster(f, 1, func(c *cluster) { c.stream.Memory = true })
	c.history = nil
	c.create(1)
	g := c.leader(1).g
	for range 30 {
		c.anything(g)
	}
	g.KeepID([]byte("id"), 1, 2, 3)
	g.commitConsumers()
	f.Add(endEntry(slices.Clone(g.open), g.Stream().Messages))
	f.Add(g.content.freeze().records())
	f.Add((&groupCheckpoint{content: g.content.freeze()}).attachment())
	pin := g.Stream().Messages.Pin(0)
	for kind, record, err := pin.Next(nil); err == nil; kind, record, err = pin.Next(nil) {
		f.Add(append([]byte{kind}, record...))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, use := range []func(*groupContent){
			func(x *groupContent) { x.apply(raft.Entry{Index: 2, Term: 2, Data: data}) },
			func(x *groupContent) { x.replay(store.Origin{}, data) },
			func(x *groupContent) { x.restore(data) },
			func(x *groupContent) {
				if len(data) > 0 {
					x.messages.CatchUp(store.Origin{}, data[0], data[1:], true)
				}
			},
		} {
			x, _ := g.newContent()
			use(x)
			again := &groupContent{group: g, messages: x.messages, nextKey: 1}
			if _, err := again.replay(store.Origin{}, x.freeze().records()); err != nil || len(again.consumers) != len(x.consumers) {
				t.Fatalf("its checkpoint has %d of %d consumers: %v", len(again.consumers), len(x.consumers), err)
			}
		}
	})
}

// G1: news from raft release nothing that a majority does not have on disk.
func TestGroupWaitsForTheDisksOfAMajority(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.create(1)
	m := c.commit(1, c.publish(1, 10))
	for _, n := range c.nodes {
		n.frozen = n != m.n
	}
	safe := m.g.Safe()
	m.write(func(g *Group) {
		c.publish(1, 10)(g)
		_, err := g.Raft().Confirm()
		must(t, err)
	})
	c.run(300 * time.Millisecond)
	if m.confirmed == 0 || m.g.Safe() != safe {
		t.Fatalf("round %d is confirmed; safe %d after %d", m.confirmed, m.g.Safe(), safe)
	}
	c.nodes[int(m.n.id)%3].frozen = false
	c.until("the commit", func() bool { return m.g.Safe() == m.g.Mark() })
}
