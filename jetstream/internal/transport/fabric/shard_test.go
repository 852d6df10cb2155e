package fabric

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"testing"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/raft"
)

func (n *node) SendSnapshot(raft.ReplicaID) { n.t.Error("a snapshot") }

// propose adds so many entries of a size to each group.
func (p *pair) propose(groups []*raft.Replica, count, size int) {
	for range count {
		for _, r := range groups {
			if _, err := r.Propose(make([]byte, size)); err != nil {
				p.t.Fatal(err)
			}
		}
	}
}

// Both shards use one connection.
func TestStuckShardStopsNoOtherShard(t *testing.T) {
	p, _, b := connected(t)
	var stuck []*raft.Replica
	for i := range raft.GroupID(6) {
		stuck = append(stuck, p.found(2*i+1))
	}
	free := p.found(2)
	b.stuck[1] = true
	p.propose(stuck, 4, 1<<20)
	p.run(10 * ms)
	for i := range 8 {
		p.propose([]*raft.Replica{free}, 1, 256<<10)
		p.run(10 * ms)
		if len(b.applied) != i+1 {
			t.Fatalf("%d of %d entries are applied", len(b.applied), i+1)
		}
	}
	b.stuck[1] = false
	p.run(50 * ms)
	if len(b.applied) != 8+6*4 || slices.ContainsFunc(b.events, func(e string) bool { return e != "up" && e != "remember" }) {
		t.Errorf("%d entries are applied after the end, events %q", len(b.applied), b.events)
	}
}

// Other messages keep the inbox full for many heartbeats, while the shard runs.
func TestFullShardGetsNoRepeats(t *testing.T) {
	const size = 64 << 10
	p := &pair{t: t, inboxBytes: size}
	a, b := p.start(1, 1, 7), p.start(2, 1, 7)
	p.run(10 * ms)
	r := p.found(1)
	b.slow = 50 * ms
	other := frameFor(3, size)
	fill := func() { b.inbox[peers.LaneEntries] = append(b.inbox[peers.LaneEntries], other, other) }
	fill()
	p.propose([]*raft.Replica{r}, 1, size)
	for end := p.now + 10*heartbeat; p.now < end; p.run(ms) {
		fill()
	}
	if sent := a.shards[1].Raft.Stats().Bytes / size; len(b.applied) > 0 || sent > 2 {
		t.Errorf("the entry is sent %d times, and applied %d times", sent, len(b.applied))
	}
	p.run(4 * heartbeat)
	if len(b.applied) != 1 {
		t.Errorf("the entry is applied %d times when there is room", len(b.applied))
	}
}

// frameFor returns a frame with one malformed message of an unknown run.
func frameFor(group, size int) []byte {
	frame := []byte{byte(peers.PartRaft), raft.WireVersion, 99, 0, 0, 0, 0, 0, 0, 0}
	return append(append(binary.LittleEndian.AppendUint32(frame, uint32(1+size)), byte(group)), make([]byte, size)...)
}

func budgetFor(inboxBytes int) *memory.Budget {
	b := memory.New(8*int64(inboxBytes), false)
	b.Exact = true
	b.Pool(memory.Entries).Cap(int64(inboxBytes))
	return b
}

func unconnected(t *testing.T, shards, inboxBytes int) *Fabric {
	f, err := New(Options{Network: network{}, Identity: raft.Identity{Server: 1, Start: 1, Run: 1}, Shards: shards,
		Memory: budgetFor(inboxBytes), Raft: raft.Options{First: 127}, Ring: func(int) {}})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestInboxesDoNotGrowWithTheShards(t *testing.T) {
	const bytes = 8 << 20
	for _, shards := range []int{1, 2, 64} {
		f, sum := unconnected(t, shards, bytes), int64(0)
		for i, s := range f.shards { // one shard after the other is the worst order
			for _, lane := range []peers.Lane{peers.LaneEntries, peers.LaneControl} {
				for frame, before := frameFor(i, smallBytes), int64(-1); s.entries.size()+s.control.size() > before; {
					before = s.entries.size() + s.control.size()
					if err := f.Receive(2, lane, frame); err != nil {
						t.Fatal(err)
					}
				}
			}
			sum += s.entries.size() + s.control.size()
			if s.entries.main.Load() < bytes/4/int64(shards) || s.control.size() == 0 {
				t.Errorf("shard %d of %d has got only %d bytes", i, shards, s.entries.size())
			}
		}
		if sum < bytes/2 || sum > bytes*3/2*5/4 { // the two pools for small messages have a quarter each
			t.Errorf("%d shards hold %d bytes", shards, sum)
		}
	}
}

func TestStepTakesPartOfABacklog(t *testing.T) {
	f := unconnected(t, 1, 32<<20)
	for range 10 {
		_ = f.Receive(2, peers.LaneEntries, frameFor(1, 1<<20))
	}
	f.shards[0].Receive()
	if f.shards[0].entries.size()>>20 != 10-stepBytes>>20 {
		t.Errorf("%d bytes are left", f.shards[0].entries.size())
	}
}

func TestManyLoopsFillManyInboxes(t *testing.T) {
	const loops, shards, frames = 16, 16, 500
	f := unconnected(t, shards, 64<<10)
	var senders, receivers sync.WaitGroup
	done := make(chan struct{})
	rings := make([]chan struct{}, shards)
	f.options.Ring = func(shard int) {
		select {
		case rings[shard] <- struct{}{}:
		default:
		}
	}
	for i, s := range f.shards {
		rings[i] = make(chan struct{}, 1)
		receivers.Go(func() {
			for ended := false; !ended || len(rings[i]) > 0; {
				select {
				case <-rings[i]:
					s.Receive()
				case <-done:
					ended = true
				}
			}
		})
	}
	for i := range loops {
		senders.Go(func() {
			for n := range frames {
				f.Place(raft.GroupID(100+i), n%shards)
				_ = f.Receive(2, peers.LaneEntries, frameFor((i+n)%shards, 1+n%3*smallBytes))
			}
		})
	}
	senders.Wait()
	close(done)
	receivers.Wait()
	passed := uint64(0)
	for i, s := range f.shards {
		passed += s.Raft.Stats().Dropped
		if s.entries.main.Load() != 0 || s.entries.reserve.Load() != 0 {
			t.Errorf("shard %d keeps %d bytes", i, s.entries.size())
		}
	}
	if passed < shards || passed > loops*frames {
		t.Errorf("%d messages have arrived", passed)
	}
}

// spreader records the sources of entries.
type spreader struct {
	network
	sources *[]string
}

func (s spreader) SendEntries(to peers.ServerID, source int, frame []byte) bool {
	_ = raft.Unpack(s.id, frame, func(m raft.Message) { *s.sources = append(*s.sources, fmt.Sprint(m.Group, " from ", source)) })
	return s.Send(to, peers.LaneEntries, frame)
}

func TestEachShardIsASourceOfEntries(t *testing.T) {
	p := &pair{t: t, sources: new([]string)}
	p.start(1, 1, 7)
	p.start(2, 1, 7)
	p.run(10 * ms)
	p.found(4)
	p.found(5)
	slices.Sort(*p.sources)
	if got := slices.Compact(*p.sources); !slices.Equal(got, []string{"4 from 0", "5 from 1"}) {
		t.Errorf("groups %q", got)
	}
}

func TestFollowerProgressesWithoutFreeMemory(t *testing.T) {
	p, a, b := connected(t)
	r := p.found(2)
	budget := b.options.Memory
	budget.Pool(memory.Outbound).Add(2 * budget.Heap())
	b.stuck[1] = true
	for range 20 {
		b.inbox[peers.LaneEntries] = append(b.inbox[peers.LaneEntries], frameFor(1, 1<<20))
	}
	p.propose([]*raft.Replica{r}, 1, raft.EntryBytesMax)
	round, err := r.Confirm()
	p.run(20 * ms)
	if used := budget.Pool(memory.Entries).Used(); err != nil || a.confirmed != round || len(b.applied) != 1 || used > 3<<20 {
		t.Errorf("round %d of %d is confirmed, %d entries are applied, %d bytes wait, error %v", a.confirmed, round, len(b.applied), used, err)
	}
}
