package engine

import (
	"bytes"
	"math/rand/v2"
	"path"
	"slices"
	"testing"

	"peregrine/internal/base/step"
	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
)

// logActors is the scheduler of a started log. The test steps the log itself, and decides when files are written.
type logActors struct {
	now    *int64
	actors []step.Actor
}

func (l *logActors) Now() int64       { return *l.now }
func (l *logActors) Add(a step.Actor) { l.actors = append(l.actors, a) }

func (l *logActors) Wait(done func() bool) {
	for !done() {
		for _, a := range l.actors {
			if a.Due() == step.Ready {
				a.Step(*l.now)
			}
		}
	}
}

// writeFiles runs a job of commitlog.Writer.WriteDirects, if there is one. l may be nil.
func (l *logActors) writeFiles() bool {
	if l == nil {
		return false
	}
	i := slices.IndexFunc(l.actors, func(a step.Actor) bool { return a.Name == "log file writer" && a.Due() == step.Ready })
	if i >= 0 {
		l.actors[i].Step(*l.now)
	}
	return i >= 0
}

// neighbours is one shard with several streams that have their folders. Messages from largeSize on are written directly.
type neighbours struct {
	*sim
	t       *testing.T
	disk    *simfs.Mem
	files   *logActors
	s       *Shard
	streams []*StreamAsset
	writes  []simfs.Call // and syncs of blocks
}

const largeSize = 2000

func newNeighbours(t *testing.T, seed uint64, log commitlog.Options) *neighbours {
	n := &neighbours{sim: newSim(seed), t: t, disk: simfs.NewMem()}
	n.files = &logActors{now: &n.now}
	n.options.Shards, n.options.Keys, n.stream = 1, nil, StreamOptions{DirectBytes: largeSize}
	log.Identity, log.SettleAfter = 1, -1
	n.options.Log, n.options.Scheduler = log, n.files
	_, err := n.open(roomyDisk{simfs.NewFaulty(n.disk, func(c simfs.Call) simfs.Fault {
		if path.Ext(c.Name) == ".blk" && (c.Op == simfs.OpWrite || c.Op == simfs.OpSyncData) {
			n.writes = append(n.writes, c)
		}
		return simfs.Fault{}
	})})
	must(t, err)
	n.s = n.e.shards[0]
	for range 3 {
		n.s.CreateStream([]byte("s"), n.stream, func(st *StreamAsset, err error) {
			must(t, err)
			st.unfiled.due = true
			n.s.enqueue(&st.asset)
			n.streams = append(n.streams, st)
		})
	}
	must(t, n.settle())
	n.s.app = quiet{player: n.apps[0]}
	n.e.log.Start()
	return n
}

// put stores a message whose content follows from its sequence, and returns the mark that its acknowledgement waits for.
func (n *neighbours) put(st *StreamAsset, size int) Mark {
	_, last := st.Messages.Bounds()
	_, err := st.Messages.Append(&store.Message{Time: n.now, Subject: []byte("a"), Payload: bytes.Repeat([]byte{byte(last + 1)}, size)})
	must(n.t, err)
	return n.s.Mark()
}

// runLog does all work except for the files of large messages.
func (n *neighbours) runLog() {
	for n.s.round(n.now) || n.e.turn() || n.s.bell.Rung() {
		n.s.bell.Clear()
	}
}

// afterCrash returns the number of messages that each stream has after a power cut. It checks their content.
func (n *neighbours) afterCrash(survive float64) (counts []int) {
	other := n.fork(rand.New(rand.NewPCG(n.r.Uint64(), 1)))
	report, err := other.open(n.disk.Clone().Crash(other.r, simfs.CrashOptions{Survive: survive}))
	must(n.t, err)
	if len(report.Lacking) > 0 {
		n.t.Fatalf("%+v", report)
	}
	for _, st := range n.streams {
		messages := other.e.shards[0].Stream(st.id).Messages
		_, last := messages.Bounds()
		for seq := store.Seq(1); seq <= last; seq++ {
			var m store.Message
			must(n.t, messages.Load(seq, &m))
			if bytes.Count(m.Payload, []byte{byte(seq)}) != len(m.Payload) {
				n.t.Fatalf("message %d has another content", seq)
			}
		}
		counts = append(counts, int(last))
	}
	return counts
}

func (n *neighbours) expectAfterCrash(want ...int) {
	n.t.Helper()
	if got := n.afterCrash(0); !slices.Equal(got, want) {
		n.t.Errorf("the streams have %v messages after a power cut, want %v", got, want)
	}
}

func TestLargeMessageHoldsUpNoOtherStream(t *testing.T) {
	n := newNeighbours(t, 1, commitlog.Options{})
	flood, small := n.streams[0], n.streams[1]
	consumer, err := n.s.CreateConsumer(flood, nil)
	must(t, err)
	n.runLog()
	large := n.put(flood, largeSize)
	for range 3 {
		n.put(flood, 10)
		consumer.State.Put(store.PendingMessage{Stream: 1, Delivery: 1, Deliveries: 1})
		must(t, consumer.State.Commit())
		mark := n.put(small, 10)
		n.runLog()
		if small.Durable() < mark {
			t.Fatal("the small message waits for the file of another stream")
		}
	}
	if flood.Durable() >= large || n.s.Durable() >= large || len(n.writes) > 0 {
		t.Error("the large message is durable before its file")
	}
	if consumer.owner.Oldest() != 0 {
		t.Error("a delivery has overtaken its message")
	}
	n.expectAfterCrash(0, 3, 0)
	n.files.writeFiles()
	n.runLog()
	if n.s.Durable() != n.s.Mark() {
		t.Errorf("%d of %d records are durable", n.s.Durable(), n.s.Mark())
	}
	n.expectAfterCrash(4, 3, 0)
}

func TestNoRecordOvertakesTheCatalog(t *testing.T) {
	n := newNeighbours(t, 1, commitlog.Options{})
	n.put(n.streams[0], largeSize)
	n.s.UpdateStream(n.streams[1], []byte("changed"))
	mark := n.put(n.streams[1], 10)
	n.runLog()
	if n.streams[1].Durable() >= mark-1 {
		t.Error("the update counts as durable")
	}
	n.expectAfterCrash(0, 0, 0)
}

// A restart keeps the acknowledged message, so it stays readable.
func TestFailedLogKeepsMessagesThatHaveOvertaken(t *testing.T) {
	n := newNeighbours(t, 1, commitlog.Options{})
	n.put(n.streams[0], largeSize)
	n.put(n.streams[1], 10)
	n.runLog()
	n.put(n.streams[1], 10)
	n.e.log.Abort(vfs.ErrDisplaced)
	n.runLog()
	var m store.Message
	if small := n.streams[1].Messages; small.Load(1, &m) != nil || small.Load(2, &m) == nil || n.streams[0].Messages.Load(1, &m) == nil {
		t.Error("exactly the durable message must be readable")
	}
}

func TestFailedLogKeepsAMessageBeforeTheLargeOneOfItsStream(t *testing.T) {
	n := newNeighbours(t, 1, commitlog.Options{})
	mixed := n.streams[1]
	n.put(n.streams[0], largeSize)
	mark := n.put(mixed, 10)
	n.runLog()
	if mixed.Durable() < mark {
		t.Fatal("the small message has not overtaken")
	}
	n.put(mixed, largeSize)
	n.runLog()
	n.expectAfterCrash(0, 1, 0)
	n.e.log.Abort(vfs.ErrDisplaced)
	n.runLog()
	var m store.Message
	if err := mixed.Messages.Load(1, &m); err != nil {
		t.Errorf("the acknowledged message: %v", err)
	}
	if mixed.Messages.Load(2, &m) == nil {
		t.Error("the large message is readable")
	}
}

// The log is small, so it fills up and causes checkpoints.
func TestOvertakingLosesNothingInACrash(t *testing.T) {
	seeds.Each(t, seeds.Count[uint64](4, 24), func(t *testing.T, seed uint64) {
		n := newNeighbours(t, seed, commitlog.Options{QueueBytes: 16 << 10, SegmentBytesMin: 32 << 10, SegmentBytesMax: 32 << 10,
			PressureBytes: 64 << 10, LiveBytesMax: 256 << 10})
		marks := make([][]Mark, len(n.streams))
		acknowledged := make([]int, len(n.streams))
		overtaken := false
		for range 1500 {
			switch event := n.r.IntN(100); {
			case event < 25 && !n.s.Full():
				i := n.r.IntN(len(n.streams))
				size := 1 + n.r.IntN(300)
				if n.r.IntN(1+10*i) == 0 {
					size += largeSize
				}
				marks[i] = append(marks[i], n.put(n.streams[i], size))
			case event < 55:
				n.s.Step(n.now)
			case event < 92:
				n.e.turn()
			case event < 97:
				n.files.writeFiles()
			default:
				for i, count := range n.afterCrash(n.r.Float64()) {
					if count < acknowledged[i] {
						t.Fatalf("stream %d has %d of %d acknowledged messages", i, count, acknowledged[i])
					}
				}
			}
			for i, st := range n.streams {
				for ; acknowledged[i] < len(marks[i]) && marks[i][acknowledged[i]] <= st.Durable(); acknowledged[i]++ {
					overtaken = overtaken || marks[i][acknowledged[i]] > n.s.Durable()
				}
			}
		}
		for n.runLog(); n.files.writeFiles(); {
			n.runLog()
		}
		must(t, n.s.Err())
		n.expectAfterCrash(len(marks[0]), len(marks[1]), len(marks[2]))
		if !overtaken {
			t.Error("no message has overtaken another one")
		}
	})
}

// Without a quiet publisher, a flood may fill its shard. With one, it waits before the shard is full.
func TestFloodLeavesRoomForAQuietStream(t *testing.T) {
	for _, neighbour := range []bool{false, true} {
		n := newNeighbours(t, 1, commitlog.Options{})
		flood, small := n.streams[0], n.streams[1]
		n.put(flood, 10)
		n.runLog()
		for !flood.Backlogged() && !n.s.Full() {
			n.put(flood, 256<<10)
			if neighbour {
				n.put(small, 10)
			}
			n.runLog()
		}
		if n.s.Full() == neighbour || small.Backlogged() {
			t.Errorf("quiet publisher: %v; shard full: %v", neighbour, n.s.Full())
		}
		n.now += 2 * quietMemory
		n.runLog()
		if flood.Backlogged() {
			t.Error("the flood is paced after the quiet publisher has stopped")
		}
	}
}

// twoGroups returns the leaders of two groups on one node.
func twoGroups(t *testing.T, change func(*cluster)) (c *cluster, flood, small *member) {
	c = shortCluster(t, func(c *cluster) {
		c.history, c.stream, c.startsLog = nil, StreamOptions{}, true
		change(c)
	})
	c.create(4)
	small = c.commit(4, c.publish(1, 10))
	c.run(folderTime)
	if flood = c.leader(1); flood.n != small.n {
		t.Fatal("the groups have different leaders")
	}
	return c, flood, small
}

func TestShortEntryHoldsUpNoOtherGroup(t *testing.T) {
	c, flood, small := twoGroups(t, func(c *cluster) { c.direct, c.stream.DirectBytes = true, largeSize })
	c.filesStall = true
	flood.write(c.publish(1, largeSize))
	c.run(0)
	for range 3 {
		c.commit(4, c.publish(1, 10))
	}
	if flood.g.direct.marked == 0 || flood.g.Safe() == flood.g.Mark() {
		t.Error("the large message does not wait for its file")
	}
	want := dumpGroup(t, small.g)
	c.filesStall = false
	c.restartAll()
	if got := c.agree(4); got != want {
		t.Error(difference(want, got))
	}
}

func TestOvertakingGroupsUnderFaults(t *testing.T) {
	withShortEntries(t, groupsUnderFaults, func(c *cluster) {
		c.direct, c.startsLog, c.stream.DirectBytes, c.stream.Memory = true, true, 600, false
	})
}

// Everything that can be ahead of a quiet group's entry, on a connection and in the inbox of a follower, is uncommitted.
func TestQuietGroupBoundsTheEntriesOfAFlood(t *testing.T) {
	for _, size := range []int{128, 4 << 10, middleSize, 128 << 10} {
		for _, neighbour := range []bool{false, true} {
			c, flood, small := twoGroups(t, func(*cluster) {})
			if neighbour {
				c.commit(4, c.publish(1, 10))
			}
			for _, n := range c.nodes {
				deafFollowers(n, n == flood.n)
			}
			const turn = 128 << 10
			for flood.g.MayWrite() == nil {
				flood.write(c.publish(turn/size, size))
				c.run(0)
			}
			bounded := flood.g.backlog.uncommitted <= uncommittedMax+2*turn
			if bounded != (neighbour || size == middleSize) || small.g.MayWrite() != nil {
				t.Errorf("size %d, quiet publisher: %v; %d bytes are uncommitted", size, neighbour, flood.g.backlog.uncommitted)
			}
			c.endStalls()
			must(t, flood.g.MayWrite())
		}
	}
}

func TestFloodIsWrittenInPiecesBesideAQuietStream(t *testing.T) {
	for _, neighbour := range []bool{false, true} {
		n := newNeighbours(t, 1, commitlog.Options{})
		if neighbour {
			n.put(n.streams[1], 10)
		}
		n.put(n.streams[0], 3*pieceMin)
		n.runLog()
		n.files.writeFiles()
		n.runLog()
		var unsynced, most int64
		for _, c := range n.writes {
			unsynced += c.Len
			if c.Op == simfs.OpSyncData {
				unsynced = 0
			}
			most = max(most, unsynced)
		}
		if (most <= pieceMin) != neighbour || n.afterCrash(0)[0] != 1 {
			t.Errorf("quiet publisher: %v; up to %d bytes were written between two syncs", neighbour, most)
		}
	}
}

func TestFloodThroughTheLogWaitsBesideAQuietStream(t *testing.T) {
	for _, neighbour := range []bool{false, true} {
		n := newNeighbours(t, 1, commitlog.Options{})
		flood, small := n.streams[0], n.streams[1]
		if neighbour {
			n.put(small, 10)
		}
		for range pieceMin / 1000 {
			n.put(flood, 1000)
		}
		n.s.Step(n.now)
		if flood.Backlogged() != neighbour || small.Backlogged() {
			t.Errorf("quiet publisher: %v; the flood waits: %v", neighbour, flood.Backlogged())
		}
		n.runLog()
		if flood.Backlogged() {
			t.Error("the flood waits after the commit")
		}
	}
}
