package engine

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

var saveShort = flag.Bool("save-short", false, "write testdata/short.zip and testdata/short.txt; never after their release")

// folderTime is the time after which a new stream has its folder.
const folderTime = 5 * time.Second

// allShort makes each entry with a message a short one.
func allShort(c *cluster) { c.direct, c.stream.DirectBytes = true, 1 }

// shortCluster returns a cluster with one group, whose log causes no checkpoints.
func shortCluster(t testing.TB, change func(*cluster)) *cluster {
	c := newCluster(t, 1, func(c *cluster) {
		c.options.Log = commitlog.Options{SettleAfter: -1}
		change(c)
	})
	c.create(1)
	c.commit(1, func(g *Group) { g.Tell([]byte("begin")) })
	c.run(folderTime)
	return c
}

func (c *cluster) restartAll() {
	for _, n := range c.nodes {
		n.crash(0)
	}
	for _, n := range c.nodes {
		n.open()
	}
}

// copiesOf counts a text in the files below a folder.
func copiesOf(t *testing.T, n *node, dir, text string) (copies int) {
	for _, data := range contents(t, n.disk, dir) {
		copies += strings.Count(data, text)
	}
	return copies
}

// withShortEntries runs a test of faults, which must have logged a short entry in at least one cluster.
func withShortEntries(t *testing.T, test func(*testing.T, func(*cluster)), change func(*cluster)) {
	var all []*cluster
	test(t, func(c *cluster) { change(c); all = append(all, c) })
	if !slices.ContainsFunc(all, func(c *cluster) bool { return c.shortened }) {
		t.Error("no run has a short entry")
	}
}

func TestShortEntriesUnderFaults(t *testing.T) {
	withShortEntries(t, groupsUnderFaults, func(c *cluster) {
		c.direct, c.stream.DirectBytes, c.stream.Memory = true, []int{1, 1, 800, 0}[c.r.IntN(4)], false
	})
}

func TestShortEntriesCrashAtEveryCall(t *testing.T) {
	withShortEntries(t, groupCrashAtEveryCall, allShort)
}

// The sizes are the defaults. The restart in the middle must not write the messages again either.
func TestFloodIsWrittenOnceOnEachReplica(t *testing.T) {
	for name, w := range map[string]struct {
		size, count int
		limits      store.Limits
		consumed    bool
		least, most float64 // bytes written for a byte of the messages
	}{
		"16 KiB":       {size: 16 << 10, count: 20, least: 1, most: 1.15},
		"with a limit": {size: 16 << 10, count: 20, limits: store.Limits{MaxBytes: 2 << 20}, least: 1, most: 1.15},
		"consumed":     {size: 16 << 10, count: 20, consumed: true, least: 1, most: 1.15},
		"objects":      {size: 128 << 10, count: 3, least: 1, most: 1.15},
		"too few":      {size: 16 << 10, count: 4, least: 1.5, most: 2.3},
		"too small":    {size: 2 << 10, count: 160, least: 1.5, most: 2.6},
	} {
		t.Run(name, func(t *testing.T) {
			const rounds = 24
			written := map[raft.ServerID]int64{}
			c := shortCluster(t, func(c *cluster) {
				c.direct, c.history, c.stream = true, nil, StreamOptions{Options: store.Options{Limits: w.limits}}
				c.hook = func(n *node) simfs.Hook {
					return func(call simfs.Call) simfs.Fault {
						if (call.Op == simfs.OpWrite || call.Op == simfs.OpWriteSync) && strings.HasPrefix(call.Name, streamsDir) {
							written[n.id] += call.Len
						}
						return simfs.Fault{}
					}
				}
			})
			logged := func() {
				for _, n := range c.nodes {
					written[n.id] += int64(n.e.log.Stats().Bytes)
				}
			}
			for round := range rounds {
				c.commit(1, func(g *Group) {
					first, last := g.Stream().Messages.Bounds()
					if w.consumed {
						for seq := first; seq <= last; seq++ {
							must(t, g.Stream().Messages.Remove(seq))
						}
					}
				})
				c.commit(1, c.publish(w.count, w.size))
				if round == rounds/2 {
					want := c.agree(1)
					logged()
					c.restartAll()
					if c.agree(1) != want {
						t.Fatal(difference(want, c.agree(1)))
					}
				}
			}
			c.agree(1)
			logged()
			for id, n := range written {
				if factor := float64(n) / float64(rounds*w.count*w.size); factor < w.least || factor > w.most {
					t.Errorf("node %d has written %.2f times the size of the messages", id, factor)
				}
			}
		})
	}
}

func TestLargeStepIsCutIntoShortEntries(t *testing.T) {
	c := shortCluster(t, func(c *cluster) { c.direct, c.history, c.stream = true, nil, StreamOptions{} })
	c.commit(1, func(g *Group) {
		for range 24 {
			must(t, g.MayWrite())
			c.publish(1, 128<<10)(g)
		}
	})
	c.agree(1)
	for _, n := range c.nodes {
		if logged := n.e.log.Stats().Bytes; logged > 128<<10 {
			t.Errorf("the log of node %d has %d bytes", n.id, logged)
		}
	}
}

func TestNoShortEntryUnlessTheApplicationAllowsIt(t *testing.T) {
	for _, allowed := range []bool{false, true} {
		c := shortCluster(t, func(c *cluster) { allShort(c); c.direct = allowed })
		c.commit(1, publishText(t, "marker"))
		c.agree(1)
		for _, n := range c.nodes {
			if inLog := copiesOf(t, n, logDir, "marker") > 0; inLog == allowed {
				t.Errorf("allowed: %v; in the log of node %d: %v", allowed, n.id, inLog)
			}
		}
	}
}

// An older release does not know short entries.
func TestCleanStopLeavesNoShortEntry(t *testing.T) {
	c := shortCluster(t, allShort)
	c.commit(1, c.publish(5, 300))
	c.commit(1, c.publish(5, 300))
	c.agree(1)
	for i, n := range c.nodes {
		if i == 0 {
			n.crash(0)
		} else {
			n.close()
		}
		n.open()
		if read := n.replicas[1].g.direct.bytes; (read > 0) != (i == 0) {
			t.Errorf("node %d has read %d bytes of short entries", n.id, read)
		}
	}
}

func TestShortEntriesCauseACheckpoint(t *testing.T) {
	c := shortCluster(t, allShort)
	for _, n := range c.nodes {
		n.replicas[1].g.direct.bytes = directCheckpoint - 500
	}
	for _, due := range []bool{false, true} {
		c.commit(1, c.publish(1, 300))
		c.run(100 * time.Millisecond)
		for _, n := range c.nodes {
			if _, ended, _ := n.replicas[1].g.LastCheckpoint(); (ended != 0) != due {
				t.Errorf("node %d: a checkpoint is due: %v, and has ended at %d", n.id, due, ended)
			}
		}
	}
}

// G5: the chunk is a part of the log.
func TestDamagedChunkOfAShortEntryIsLostState(t *testing.T) {
	for name, damage := range map[string]func(*node){
		"flipped": func(n *node) { flip(t, n.disk, streamsDir, "damaged") },
		"removed": func(n *node) {
			for name := range contents(t, n.disk, streamsDir) {
				if strings.HasSuffix(name, ".blk") {
					must(t, n.disk.Remove(name))
				}
			}
		},
	} {
		for _, later := range []int{0, 2} {
			c := shortCluster(t, allShort)
			c.commit(1, publishText(t, "damaged"))
			for range later {
				c.commit(1, c.publish(1, 10))
			}
			c.agree(1)
			n := c.follower(1).n
			n.crash(0)
			damage(n)
			n.open()
			if !errors.Is(n.replicas[1].g.Err(), raft.ErrLostState) {
				t.Errorf("%s, %d later entries: %v", name, later, n.replicas[1].g.Err())
			}
		}
	}
}

// A follower has a copy in the chunk of an entry that was overwritten, and that block does not get the message.
func TestErasureReachesAnUnusedChunk(t *testing.T) {
	const secret = "a secret that was published by mistake"
	c := shortCluster(t, func(c *cluster) { allShort(c); c.stream.Options.BlockBytes = 32 << 10 })
	leader := c.commit(1, c.publish(2, 300)).n
	c.agree(1)
	holder, other := c.nodes[int(leader.id)%3], c.nodes[int(leader.id+1)%3]
	other.isolate(true)
	leader.frozen = true
	leader.replicas[1].write(publishText(t, secret))
	c.run(10 * time.Millisecond)
	leader.crash(0)
	leader.frozen = false
	holder.isolate(true)
	other.isolate(false)
	leader.open()
	c.commit(1, c.publish(1, 10))
	holder.isolate(false)
	c.agree(1)
	if copiesOf(t, holder, streamsDir, secret) != 1 {
		t.Fatal("the overwritten entry has left no chunk")
	}
	for range 3 {
		c.commit(1, c.publish(1, 20<<10))
	}
	c.commit(1, publishText(t, secret))
	c.commit(1, func(g *Group) {
		_, last := g.Stream().Messages.Bounds()
		must(t, g.Stream().Messages.Erase(last))
	})
	c.run(time.Minute)
	for _, n := range c.nodes {
		if copies := copiesOf(t, n, ".", secret); copies > 0 {
			t.Errorf("node %d has %d copies", n.id, copies)
		}
	}
}

func (m *member) lastShortEntry(t testing.TB) []byte {
	positions := m.g.journal.positions
	r, _, err := m.n.e.log.NewReader().Read(positions[len(positions)-1])
	if err != nil || r.Kind != kindRaftShort {
		t.Fatalf("a record of kind %d: %v", r.Kind, err)
	}
	return bytes.Clone(r.Data)
}

// A checkpoint replaces some records behind its position in the log, and removes their files.
func TestReplacedShortEntryNeedsNoChunk(t *testing.T) {
	c := shortCluster(t, allShort)
	m := c.commit(1, publishText(t, "purged"))
	record := m.lastShortEntry(t)
	c.commit(1, func(g *Group) {
		_, err := g.Stream().Messages.Purge(store.Purge{})
		must(t, err)
		g.wantCheckpoint()
	})
	c.run(time.Second)
	if copiesOf(t, m.n, streamsDir, "purged") > 0 {
		t.Fatal("the chunk is still there")
	}
	content, _, state, err := m.g.openContent(false, nil)
	must(t, err)
	defer content.messages.Close()
	_, err = content.recoverShort(raft.NewRecovery(state, content.apply), record)
	must(t, err)
}

func TestReloadWaitsForShortEntries(t *testing.T) {
	c := shortCluster(t, allShort)
	m := c.commit(1, c.publish(1, 300))
	m.n.frozen = true
	m.write(c.publish(1, 300))
	m.n.do(m.g.reload)
	c.run(10 * time.Millisecond)
	if m.g.state != reloadDue {
		t.Errorf("the state is %v", m.g.state)
	}
	m.n.frozen = false
	c.until("the reload", func() bool { return m.replaced > 0 })
	c.agree(1)
}

// The directory of a follower after a power cut. Short entries refer to the block of its checkpoint, and to later ones.
func TestSavedDirectoryWithShortEntries(t *testing.T) {
	if *saveShort {
		c := shortCluster(t, allShort)
		n := c.nodes[0]
		c.commit(1, c.publish(2, 100))
		c.agree(1)
		n.do(n.replicas[1].g.wantCheckpoint)
		for range 6 {
			c.commit(1, c.publish(3, 400))
		}
		c.commit(1, func(g *Group) { g.Tell([]byte("end")) })
		must(t, os.WriteFile("testdata/short.txt", []byte(c.agree(1)), 0o644))
		n.crash(0)
		pack(t, "testdata/short.zip", contents(t, n.disk, "."))
	}
	c := newCluster(t, 1, func(c *cluster) { c.history, c.options.Log = nil, commitlog.Options{SettleAfter: -1} })
	n := c.nodes[0]
	n.disk = unpack(t, "testdata/short.zip", ".")
	n.open()
	want, err := os.ReadFile("testdata/short.txt")
	must(t, err)
	g := n.replicas[1].g
	if got := dumpGroup(t, g); got != string(want) || g.Err() != nil || g.direct.bytes == 0 {
		t.Fatalf("%v; %d bytes of short entries; %s", g.Err(), g.direct.bytes, difference(string(want), got))
	}
}

func FuzzShortEntry(f *testing.F) {
	c := shortCluster(f, allShort)
	m := c.commit(1, c.publish(3, 400))
	f.Add(m.lastShortEntry(f))
	f.Fuzz(func(t *testing.T, record []byte) {
		content, _, state, err := m.g.openContent(false, nil)
		must(t, err)
		defer content.messages.Close()
		if _, err := content.recoverShort(raft.NewRecovery(state, content.apply), record); err != nil &&
			!errors.Is(failure(err), raft.ErrLostState) {
			t.Fatal(err)
		}
	})
}
