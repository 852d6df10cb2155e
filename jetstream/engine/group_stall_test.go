package engine

import (
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/store"
)

// A group whose changes get no commit frees the log also if its own shard writes nothing.
func TestGroupOnAnIdleShardFreesTheLog(t *testing.T) {
	for name, fault := range map[string]func(*member){
		"no quorum": func(m *member) { m.n.isolate(true) },
		"stalled disks": func(m *member) { // the followers answer, so the leader stays
			for _, n := range m.n.c.nodes {
				n.frozen = n != m.n
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1, func(c *cluster) { c.options.Shards = 2 })
			c.create(2)
			m := c.commit(2, c.publish(3, 10))
			m.write(func(g *Group) { fault(m); c.publish(3, 10)(g) })
			c.run(time.Second)
			other := m.n.e.shards[1]
			var st *StreamAsset
			other.CreateStream(nil, c.stream, func(created *StreamAsset, err error) { must(t, err); st = created })
			for range 200 {
				_, err := st.Messages.Append(&store.Message{Subject: []byte("s"), Payload: make([]byte, 4000)})
				must(t, err)
				c.until("a commit on the other shard", func() bool {
					other.Step(c.now)
					return other.Durable() == other.Mark()
				})
			}
			for _, n := range c.nodes {
				n.frozen = false
			}
			m.n.isolate(false)
			c.commit(2, c.publish(1, 10))
			c.agree(2)
		})
	}
}

// A snapshot that begins during the replay of a long entry does not make the replica skip the entry after the snapshot.
func TestSnapshotDuringALongReplay(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.stream = StreamOptions{Memory: true} })
	c.history = nil
	c.create(1)
	leader := c.commit(1, c.publish(6000, 0))
	c.agree(1)
	m := c.follower(1)
	m.n.deaf = true
	c.commit(1, func(g *Group) {
		_, err := g.Stream().Messages.Purge(store.Purge{Keep: 10})
		must(t, err)
	})
	backlog := len(m.n.inbox)
	c.commit(1, c.publish(1, 10))
	m.n.inbox, m.n.deaf = m.n.inbox[:backlog], false
	leader.SendSnapshot(m.g.Spec().Replica)
	long := false
	for c.step() {
		long = long || (m.g.long != nil && m.g.snapshotInstall != nil && m.g.snapshotInstall.state == installFreeing)
	}
	if !long || m.snapshots != 1 {
		t.Fatalf("a long replay before the snapshot: %v; %d snapshots", long, m.snapshots)
	}
	c.commit(1, func(g *Group) { g.SetValue("after", []byte("the snapshot")) })
	c.agree(1)
}

// The leader gives up a change set that its readers would refuse.
func TestGroupProposesNoOversizedChangeSet(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.history = nil
	c.create(1)
	m := c.commit(1, c.publish(3, 10))
	want, untouched := c.agree(1), vfs.NewPages(packedMax+vfs.BlockSize)
	defer runtime.KeepAlive(untouched)
	m.write(func(g *Group) {
		c.publish(1, 10)(g)
		g.open = untouched.Bytes()[:packedMax+1]
	})
	c.until("a reload", func() bool { return m.replaced > 0 || m.stopped != nil })
	if got := c.agree(1); got != want || m.stopped != nil {
		t.Fatalf("stopped by %v; %s", m.stopped, difference(want, got))
	}
}

// withoutDescriptors returns the leader of a group, after a read has failed because its server can open no file of a stream.
func withoutDescriptors(t *testing.T) (c *cluster, m *member, mend func()) {
	var short *node
	c = newCluster(t, 1, func(c *cluster) {
		c.hook = func(n *node) simfs.Hook {
			return func(call simfs.Call) (fault simfs.Fault) {
				if n == short && call.Op == simfs.OpOpen && strings.HasPrefix(call.Name, streamsDir) {
					fault.Err = syscall.EMFILE
				}
				return fault
			}
		}
	})
	c.create(1)
	m = c.commit(1, func(g *Group) { c.publish(30, 1000)(g); g.wantCheckpoint() })
	c.run(time.Minute)
	short = m.n
	m.n.do(func() { m.g.Damaged(syscall.EMFILE) })
	c.until("the end of the leadership", func() bool { return !m.g.Leads() })
	return c, m, func() { short = nil }
}

// A replica outlasts a passing failure of its files, and another one leads meanwhile.
func TestReloadIsRepeatedAfterAFailure(t *testing.T) {
	c, m, mend := withoutDescriptors(t)
	begun := c.now
	c.commit(1, c.publish(1, 10))
	if c.now-begun > int64(time.Second) {
		t.Errorf("the group had no leader for %v", time.Duration(c.now-begun))
	}
	c.run(20 * time.Second)
	mend()
	c.agree(1)
	if m.g.Err() != nil || m.replaced != 1 {
		t.Fatalf("%d reloads, stopped by %v", m.replaced, m.g.Err())
	}
}

func TestReloadOutlastsALongOutage(t *testing.T) {
	c, m, mend := withoutDescriptors(t)
	c.commit(1, c.publish(1, 10))
	c.run(10 * time.Minute)
	mend()
	c.run(time.Minute)
	if m.stopped != nil || m.replaced != 1 {
		t.Fatalf("%d reloads, stopped by %v", m.replaced, m.stopped)
	}
	c.agree(1)
}

// The reloads of a follower succeed, but the read for a purge fails each time. It pauses between its attempts, and does not stop.
func TestFollowerOutlastsFailedReadsOfAnEntry(t *testing.T) {
	var failing *member
	c := newCluster(t, 1, func(c *cluster) {
		c.hook = func(n *node) simfs.Hook {
			return func(call simfs.Call) (fault simfs.Fault) {
				applying := failing != nil && n == failing.n && !failing.g.reloading()
				if applying && call.Op == simfs.OpRead && strings.HasSuffix(call.Name, ".blk") {
					fault.Err = syscall.EIO
				}
				return fault
			}
		}
	})
	c.history = nil
	c.create(1)
	c.commit(1, c.publish(100, 1000))
	c.agree(1)
	m := c.follower(1)
	m.n.do(m.g.wantCheckpoint)
	c.run(time.Minute)
	failing = m
	c.commit(1, func(g *Group) {
		_, err := g.Stream().Messages.Compact(5)
		must(t, err)
	})
	c.run(10 * time.Second)
	if m.stopped != nil || m.replaced < 3 || m.replaced > 12 {
		t.Fatalf("%d reloads, stopped by %v", m.replaced, m.stopped)
	}
	failing = nil
	c.agree(1)
}

// The shard does not visit a former leader while that waits for a quorum. Its application hears of the commit all the same.
func TestGroupThatIsAheadCausesNoWork(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.create(1)
	m := c.commit(1, c.publish(3, 10))
	c.run(time.Minute)
	for _, n := range c.nodes {
		if n != m.n {
			n.crash(0)
		}
	}
	m.write(c.publish(1, 10))
	c.until("the end of the leadership", func() bool { return !m.g.Leads() })
	c.run(time.Second)
	if m.g.role != roleAhead || len(m.n.s.groups.dirty) > 0 {
		t.Fatalf("ahead: %v; %d groups have work", m.g.role == roleAhead, len(m.n.s.groups.dirty))
	}

	// The next leader commits the entries of a former one, whose disk confirms them later.
	for _, n := range c.nodes {
		if n.e == nil {
			n.open()
		}
	}
	c.agree(1)
	m = c.leader(1)
	m.n.frozen = true
	m.write(c.publish(1, 10))
	c.run(time.Millisecond)
	m.n.isolate(true)
	c.commit(1, func(*Group) {})
	m.n.isolate(false)
	c.run(5 * time.Second)
	if m.g.role != roleAhead {
		t.Fatal("the former leader is not ahead")
	}
	m.n.frozen = false
	c.until("the news of the commit", func() bool { return m.g.role != roleAhead && m.replaced == 0 })
}
