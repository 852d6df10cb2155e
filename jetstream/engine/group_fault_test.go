package engine

import (
	"bytes"
	"errors"
	"path"
	"strings"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// G3, G4: after a power cut in any call of the file system, a replica has the content of one committed
// entry, and all entries that it has confirmed. The node leads, reloads and takes a snapshot.
func TestGroupCrashAtEveryCall(t *testing.T) { groupCrashAtEveryCall(t, func(*cluster) {}) }

func groupCrashAtEveryCall(t *testing.T, change func(*cluster)) {
	seeds.Each(t, 2, func(t *testing.T, seed uint64) {
		crashes, armed := 0, false
		var c *cluster
		hook := func(n *node) simfs.Hook {
			return func(call simfs.Call) (fault simfs.Fault) {
				if armed && n.id == 2 && call.Op.Changes() && call.Number%stride == 0 {
					fault.Crash, fault.After = true, func() error {
						crashes++
						n.checkCopy(n.disk.Clone().Crash(c.r, simfs.CrashOptions{Survive: []float64{0, 0.5, 1}[crashes%3]}))
						return nil
					}
				}
				return fault
			}
		}
		c = newCluster(t, seed, func(c *cluster) { forgetful(c); c.hook = hook; change(c) })
		c.create(1)
		if c.direct {
			c.run(folderTime)
		}
		armed = true
		m := c.commit(1, c.anything)
		if m.n.id != 2 {
			t.Fatalf("node %d leads", m.n.id)
		}
		for i := range 20 {
			c.commit(1, c.anything)
			if i%7 == 6 {
				m.n.do(m.g.wantCheckpoint)
			}
		}
		c.bury(m, func(g *Group) { c.publish(10, 500)(g); g.wantCheckpoint() })
		m.n.isolate(true)
		for range 15 {
			c.commit(1, c.anything)
		}
		m.n.isolate(false)
		c.agree(1)
		if m.snapshots == 0 || crashes < 100/int(stride) {
			t.Fatalf("%d snapshots, %d crashes", m.snapshots, crashes)
		}
	})
}

// checkCopy opens a crashed copy of the node's disk, alone.
func (n *node) checkCopy(disk *simfs.Mem) {
	alone := *n.c
	alone.nodes, alone.hook = nil, nil
	other := &node{c: &alone, id: n.id, disk: disk, start: n.start}
	other.open()
	confirmed := raft.Index(0)
	for _, peer := range n.c.nodes {
		if m := peer.replicas[1]; m != nil && m.g.Raft() != nil {
			for _, f := range m.g.Raft().Status().Followers {
				if f.Replica.Server() == n.id {
					confirmed = max(confirmed, f.Match)
				}
			}
		}
	}
	m := other.replicas[1]
	if m == nil && confirmed == 0 {
		return
	}
	must(n.c.t, m.g.Err())
	if last := m.g.Raft().Status().Last; last < confirmed {
		n.c.t.Fatalf("the log ends at %d, but %d was confirmed", last, confirmed)
	}
}

// flip damages the first place in the files below dir that has a text.
func flip(t *testing.T, disk *simfs.Mem, dir, text string) {
	t.Helper()
	for name, data := range contents(t, disk, ".") {
		if at := strings.Index(data, text); at >= 0 && strings.HasPrefix(name, dir) {
			must(t, disk.FlipBit(name, int64(at)*8))
			return
		}
	}
	t.Fatalf("no file in %s has %q", dir, text)
}

func publishText(t *testing.T, text string) func(*Group) {
	return func(g *Group) {
		_, err := g.Stream().Messages.Append(&store.Message{Subject: []byte("s"),
			Payload: append([]byte(text), bytes.Repeat([]byte("."), 300)...)})
		must(t, err)
	}
}

// G5: damage in the log stops exactly the groups that may have lost a record, also after the log has
// forgotten the damage.
func TestDamagedLogIsLostState(t *testing.T) {
	c := newCluster(t, 1, nil)
	for id := range raft.GroupID(3) {
		c.create(id + 1)
		c.commit(id+1, c.publish(1, 10))
	}
	c.run(5 * time.Second)
	c.commit(1, publishText(t, "damaged"))
	for range 3 { // group 2 proves with later records that it has lost none; group 3 cannot
		c.commit(1, c.publish(1, 10))
		c.commit(2, c.publish(1, 10))
	}
	c.run(time.Second)
	n := c.nodes[0]
	n.crash(0)
	flip(t, n.disk, logDir, "damaged")
	for start := range 3 {
		n.open()
		for id, lost := range map[raft.GroupID]bool{1: true, 2: false, 3: true} {
			if g := n.replicas[id].g; errors.Is(g.Err(), raft.ErrLostState) != lost || (g.Raft() == nil) != lost {
				t.Fatalf("start %d, group %d: %v", start, id, g.Err())
			}
		}
		if start == 2 && len(n.report.Log.Damages) > 0 {
			t.Fatal("the log still reports the damage")
		}
		for range 100 * start { // the lost groups do not keep the log from shrinking
			c.commit(2, func(g *Group) { c.publish(1, 2000)(g); g.Stream().Messages.Purge(store.Purge{}) })
		}
		c.agree(2)
		n.crash(0)
	}
}

// G5: a leader that finds a damaged message draws no conclusion from it. It keeps the message, and takes a copy from a peer.
func TestDamagedMessageIsNeverReplicated(t *testing.T) {
	for name, find := range map[string]func(c *cluster, m *member){
		"read": func(c *cluster, m *member) {
			m.write(func(g *Group) {
				if err := g.Stream().Messages.Load(1, &store.Message{}); err == nil {
					c.t.Fatal("the message can be read")
				}
				g.Stream().Messages.Remove(1) // a wrong conclusion
			})
		},
		"backup": func(c *cluster, m *member) {
			p := m.g.Stream().Messages.Pin(0)
			defer p.Release()
			if _, _, err := p.NextMessages(nil, nil); err == nil {
				c.t.Fatal("the message can be read")
			}
		},
		"scrub": func(c *cluster, m *member) {
			o := &m.n.e.options
			o.ScrubRate, o.ScrubRest = 1<<30, time.Second
			m.n.s.Ring()
		},
		"snapshot": func(c *cluster, m *member) {
			m.g.OpenSnapshot(c.follower(1).g.Spec().Replica, 0, func(sn *Snapshot, err error) {
				must(c.t, err)
				sn.Next(1<<20, func([]byte, error) { sn.Close() })
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1, nil)
			c.history = nil
			c.create(1)
			c.commit(1, publishText(t, "damaged"))
			m := c.commit(1, func(g *Group) { c.publish(30, 1000)(g); g.wantCheckpoint() })
			want := c.agree(1)
			c.run(time.Minute) // empties the cache
			flip(t, m.n.disk, streamsDir, "damaged")
			find(c, m)
			c.until("the wish for a patch", func() bool {
				return m.g.Stream().Messages.Repairer().Wants(1) && (m.g.Leads() || m.g.Committed())
			})
			var message store.Message
			peer := c.follower(1)
			if peer == m {
				peer = c.commit(1, func(*Group) {})
			}
			must(t, peer.g.Stream().Messages.Load(1, &message))
			patch := store.AppendPatch(nil, &message)
			if n, err := m.g.Patch(patch[:len(patch)-1]); n != 0 || !errors.Is(err, store.ErrCorrupt) {
				t.Fatalf("a cut patch: %d, %v", n, err)
			}
			if n, err := m.g.Patch(patch); n != 1 || err != nil {
				t.Fatalf("the patch: %d, %v", n, err)
			}
			c.run(time.Minute)
			m.n.crash(0)
			m.n.open()
			if got := c.agree(1); m.n.replicas[1].g.Err() != nil || got != want {
				t.Fatalf("stopped by %v; %s", m.n.replicas[1].g.Err(), difference(want, got))
			}
			must(t, m.n.replicas[1].g.Stream().Messages.Load(1, &message))
		})
	}
}

func TestFollowerWithOtherFiguresStops(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.history = nil
	c.create(1)
	c.commit(1, c.publish(3, 10))
	c.agree(1)
	m := c.follower(1)
	must(t, m.g.Stream().Messages.Replay(2, []byte{2, 2})) // removes a message without a record
	c.commit(1, c.publish(1, 10))
	c.until("the stop", func() bool { return m.stopped != nil })
	if !errors.Is(m.stopped, raft.ErrLostState) || !strings.Contains(m.stopped.Error(), "4 messages") {
		t.Fatal(m.stopped)
	}
}

// G4: a replica that cannot write or open its files keeps its records while the log moves on, and takes
// part again after a restart.
func TestStoppedGroupKeepsItsRecords(t *testing.T) {
	broken := ""
	c := newCluster(t, 1, func(c *cluster) {
		c.hook = func(n *node) simfs.Hook {
			return func(call simfs.Call) (fault simfs.Fault) {
				if n.id == 1 && broken != "" && strings.HasPrefix(call.Name, broken) {
					fault.Err = syscall.EACCES
				}
				return fault
			}
		}
	})
	c.create(1)
	c.create(2)
	c.commit(1, c.publish(3, 10))
	c.run(5 * time.Second)
	n := c.nodes[0]
	broken = path.Join(streamDir(n.replicas[1].g.Stream().ID()), messagesDir) + "/"
	c.commit(1, c.publish(3, 10))
	c.agree(1)
	last := n.replicas[1].g.Raft().Status().Last
	for range 2 {
		for range 200 {
			c.commit(2, func(g *Group) { c.publish(1, 2000)(g); g.Stream().Messages.Purge(store.Purge{}) })
		}
		c.agree(2)
		if err := n.replicas[1].g.Err(); !errors.Is(err, syscall.EACCES) || errors.Is(err, raft.ErrLostState) {
			t.Fatal(err)
		}
		n.crash(0)
		n.open()
	}
	broken = ""
	n.crash(0)
	n.open()
	must(t, n.replicas[1].g.Err())
	if n.replicas[1].g.Raft().Status().Last < last {
		t.Fatalf("its log ends before %d", last)
	}
	c.commit(1, c.anything)
	c.agree(1)
}

// A group without a quorum gives up its uncommitted changes when other groups need the log.
func TestGroupWithoutQuorumFreesTheLog(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.create(1)
	m := c.commit(1, c.publish(3, 10))
	n := m.n
	alone := raft.NewReplicaID(n.id, 1)
	n.create(GroupSpec{Group: 2, Replica: alone, Voters: []raft.ReplicaID{alone}})
	m.write(func(g *Group) { n.isolate(true); c.publish(3, 10)(g) })
	c.until("a leader", func() bool { return n.replicas[2] != nil && n.replicas[2].g.Leads() })
	other, last := n.replicas[2], m.g.Raft().Status().Last
	for range 300 {
		c.until("room", func() bool { return other.g.MayWrite() == nil && other.g.Safe() == other.g.Mark() })
		other.write(func(g *Group) { c.publish(1, 4000)(g); g.Stream().Messages.Purge(store.Purge{}) })
	}
	n.crash(0)
	n.open()
	if m.replaced != 1 || n.replicas[1].g.Raft().Status().Last != last {
		t.Fatalf("%d reloads; the log ends at %d, not %d", m.replaced, n.replicas[1].g.Raft().Status().Last, last)
	}
	n.isolate(false)
	c.agree(1)
}

// Each server leads a group and follows two, and all logs are full. No leader has to give up its changes.
func TestFullLogsDoNotBlockEachOther(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) {
		c.options.Log = commitlog.Options{SettleAfter: -1}
		c.options.RoomBytes, c.stream, c.history = new(int64(32<<20)), StreamOptions{}, nil
	})
	var leaders []*member
	for id := range raft.GroupID(3) {
		c.create(id + 1)
		leaders = append(leaders, c.leader(id+1))
	}
	// Each leader fills its own log before any entry reaches a follower.
	size := int(c.nodes[0].e.options.Log.LiveBytesMax)
	for _, m := range leaders {
		m.n.deaf = true
	}
	for _, m := range leaders {
		m.write(func(g *Group) { c.publish(1, 100)(g) })
		m.n.do(func() {
			m.n.s.CreateStream(nil, StreamOptions{}, func(st *StreamAsset, _ error) {
				for range size / 10_000 {
					st.Messages.Append(&store.Message{Subject: []byte("s"), Payload: make([]byte, 11_000)})
				}
			})
		})
	}
	c.run(10 * time.Millisecond)
	for _, n := range c.nodes {
		if !n.e.log.Full() {
			t.Fatalf("the log of node %d is not full", n.id)
		}
		n.deaf = false
		n.s.Ring()
	}
	c.run(2 * time.Duration(fullLogTimeout))
	for _, m := range leaders {
		c.agree(m.g.Spec().Group)
		if m.replaced > 0 {
			t.Errorf("node %d has reloaded", m.n.id)
		}
	}
}

// A full log is no reason to reload while the quorum is only slow. If nothing moves for long, the reload frees the log.
func TestLeaderWithSlowQuorumDoesNotReload(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) {
		c.options.Log = commitlog.Options{SettleAfter: -1}
		c.options.RoomBytes, c.stream, c.history = new(int64(32<<20)), StreamOptions{}, nil
	})
	c.create(1)
	m := c.commit(1, c.publish(3, 10))
	for _, n := range c.nodes {
		n.frozen = n != m.n
	}
	m.write(c.publish(int(m.n.e.options.Log.LiveBytesMax)/10_000, 11_000))
	c.run(time.Duration(deadlockTimeout) - time.Second)
	if !m.n.e.log.Full() || m.replaced > 0 || !m.g.Leads() {
		t.Fatalf("the log is full: %v; %d reloads; leads: %v", m.n.e.log.Full(), m.replaced, m.g.Leads())
	}
	c.run(2 * time.Second)
	if m.replaced != 1 {
		t.Errorf("%d reloads", m.replaced)
	}
	for _, n := range c.nodes {
		n.frozen = false
	}
	c.agree(1)
}
