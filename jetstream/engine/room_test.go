package engine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/store"
)

// smallDisk is a disk that can get full: nothing is written then but to the files of the
// log, which have their room.
type smallDisk struct {
	*simfs.Faulty
	full    bool
	spared  bool // the room of the spare file can be used
	refused int
}

func newSmallDisk(below vfs.FS) *smallDisk {
	d := &smallDisk{}
	d.Faulty = simfs.NewFaulty(below, func(c simfs.Call) simfs.Fault {
		grows := c.Op == simfs.OpAllocate || (c.Op == simfs.OpWrite && path.Dir(c.Name) != logDir)
		if d.full && c.Op == simfs.OpTruncate && c.Name == spareName {
			d.spared = true
		}
		if !d.full || !grows || d.spared {
			return simfs.Fault{}
		}
		d.refused++
		return simfs.Fault{Err: syscall.ENOSPC, Short: c.Len / 2}
	})
	return d
}

// Space implements vfs.FS.
func (d *smallDisk) Space() (vfs.Space, error) {
	if d.full {
		return vfs.Space{Total: 1 << 30, Free: 1 << 20}, nil
	}
	return vfs.Space{Total: 1 << 30, Free: 1 << 29}, nil
}

// The disk gets full and has room again, several times: nothing stops, what was durable
// stays so, and a power cut at the end or a stop in between loses nothing.
func TestDiskFullForAWhile(t *testing.T) {
	refused := 0
	seeds.Each(t, max(3, seeds.Count[uint64](6, 24)/stride), func(t *testing.T, seed uint64) {
		w, mem := newSim(seed), simfs.NewMem()
		disk := newSmallDisk(mem)
		r := rand.New(rand.NewPCG(seed, 31))
		_, err := w.open(disk)
		must(t, err)
		w.allowed = syscall.ENOSPC // to create a stream
		for round := range 8 {
			disk.full = round%2 == 1
			must(t, w.play(10+r.IntN(60)))
			if got := w.e.shards[0].DiskFull(); got != disk.full {
				t.Fatalf("round %d: told that it is full: %v", round, got)
			}
		}
		disk.full = r.IntN(2) == 0
		if r.IntN(2) == 0 {
			if err := w.e.Close(); err != nil && !(disk.full && errors.Is(err, syscall.ENOSPC)) {
				t.Fatal(err)
			}
		}
		want := w.want()
		refused += disk.refused
		crashed := mem.Crash(r, simfs.CrashOptions{})
		report, err := w.open(crashed)
		must(t, err)
		if len(report.Stores)+len(report.Broken)+len(report.Log.Damages) > 0 {
			for id, r := range report.Stores {
				t.Errorf("stream %d: %+v", id, r)
			}
			t.Fatalf("broken %v, damages %v", report.Broken, report.Log.Damages)
		}
		must(t, w.same(want))
	})
	if refused == 0 {
		t.Error("the disk was never full")
	}
}

// While the disk is full, deletions and acks get durable; afterwards checkpoints are made
// without being asked for.
func TestFullDiskTakesAcks(t *testing.T) {
	mem := simfs.NewMem()
	w := newSim(1)
	w.options.Shards, w.options.Keys, w.stream = 1, nil, StreamOptions{}
	disk := newSmallDisk(mem)
	_, err := w.open(disk)
	must(t, err)
	s := w.e.shards[0]
	var st *StreamAsset
	s.CreateStream([]byte("s"), w.stream, func(made *StreamAsset, err error) { must(t, err); st = made })
	must(t, w.settle())
	c, err := s.CreateConsumer(st, nil)
	must(t, err)
	fill(t, w, st, 10)
	disk.full = true
	must(t, w.pass(3e9))
	for i := range 5 {
		must(t, st.Messages.Remove(store.Seq(i+1)))
		c.State.Stand(store.Position{Delivery: store.DeliverySeq(i), Stream: store.Seq(i)}, store.Position{})
		must(t, c.State.Commit())
		st.want, c.want = true, true
		s.enqueue(&st.asset)
		s.enqueue(&c.asset)
		must(t, w.pass(2e9))
		if s.Durable() != s.Mark() || !s.DiskFull() {
			t.Fatalf("round %d: %d of %d durable, full %v", i, s.Durable(), s.Mark(), s.DiskFull())
		}
	}
	if disk.refused == 0 || st.saved == st.marked {
		t.Fatal("a checkpoint was made on a full disk")
	}
	disk.full = false
	must(t, w.pass(5e9))
	if s.DiskFull() || st.saved != st.marked || c.saved != c.marked {
		t.Errorf("full %v, saved %d of %d and %d of %d", s.DiskFull(), st.saved, st.marked, c.saved, c.marked)
	}
	if names := strings.Join(keysOf(contents(t, mem, streamsDir)), " "); strings.Contains(names, ".new") {
		t.Errorf("something is left: %s", names)
	}
}

// A shard at rest measures the disk only every ten seconds. If the first write after the rest finds
// no room, it must not refuse messages for that long after the disk has room again.
func TestFullDiskEndsTheRest(t *testing.T) {
	w := newSim(1)
	w.options.Shards, w.options.ScrubRate = 1, -1
	_, err := w.open(newSmallDisk(simfs.NewMem()))
	must(t, err)
	s := w.e.shards[0]
	s.app = quiet{}
	run := func(now int64) {
		for s.Step(now); w.e.turn(); {
			s.Step(now)
		}
	}
	now := int64(1e18)
	run(now)
	s.disk.at, s.trimAt = now+restEvery, now+restEvery
	s.bell.Clear()
	w.e.noRoom(syscall.ENOSPC)
	if !s.bell.Rung() {
		t.Error("the shard sleeps on")
	}
	for begun := now; s.DiskFull(); now += int64(s.sleep(now)) {
		run(now)
		if now-begun > 3*trimEvery {
			t.Fatal("the disk counts as full three seconds after it had room")
		}
	}
}

// A shard that has failed writes no checkpoint, so a full log stays full. The other shards must not
// wait for room in it when the engine closes.
func TestCloseBesideAFailedShardAndAFullLog(t *testing.T) {
	w := newSim(1)
	w.options.Shards = 2
	_, err := w.open(simfs.NewMem())
	must(t, err)
	s := w.e.shards[1]
	s.app, w.e.shards[0].app = nil, nil
	s.CreateStream([]byte("s"), w.stream, func(_ *StreamAsset, err error) { must(t, err) })
	w.e.shards[0].fail(syscall.EIO)
	w.e.closing.Store(true)
	s.closing, s.writer.refused = true, true
	for steps := 0; s.failed == nil; steps++ {
		s.watch(w.now)
		if steps > 2*erasePolled {
			t.Fatal("the shard goes on waiting for the log")
		}
	}
}

// When something else has filled the disk, the spare file makes room for the checkpoint that
// a deletion needs. It is made again when there is room.
func TestSpareFile(t *testing.T) {
	mem := simfs.NewMem()
	w := newSim(1)
	w.options.Shards, w.options.Keys, w.stream = 1, nil, StreamOptions{}
	w.options.SpareBytes = 1 << 20
	disk := newSmallDisk(mem)
	_, err := w.open(disk)
	must(t, err)
	s := w.e.shards[0]
	var st *StreamAsset
	s.CreateStream([]byte("s"), w.stream, func(made *StreamAsset, err error) { must(t, err); st = made })
	must(t, w.settle())
	fill(t, w, st, 10)
	must(t, w.pass(2e9))
	there := func() bool { file, err := mem.Stat(spareName); return err == nil && file.Size == 1<<20 }
	if !there() {
		t.Fatal("there is no spare file")
	}
	disk.full, disk.spared = true, false
	must(t, st.Messages.Remove(1))
	st.want = true
	s.enqueue(&st.asset)
	must(t, w.pass(4e9))
	if !s.DiskFull() || disk.refused == 0 || there() || st.saved != st.marked {
		t.Errorf("full %v, %d writes refused, spare file %v, saved %d of %d", s.DiskFull(), disk.refused, there(), st.saved, st.marked)
	}
	disk.full = false
	must(t, w.pass(4e9))
	if s.DiskFull() || !there() {
		t.Errorf("with room again: full %v, spare file %v", s.DiskFull(), there())
	}
	must(t, w.e.Close())
}

// After a power cut, another program could take the space of a spare file that was not synced.
func TestSpareFileSurvivesAPowerCut(t *testing.T) {
	must(t, spareScenario(func(simfs.Call) bool { return false }))
}

// spareScenario cuts the power after each of two starts. skip names the syncs that have no effect.
func spareScenario(skip func(simfs.Call) bool) error {
	mem := simfs.NewMem()
	disk := simfs.NewFaulty(mem, func(c simfs.Call) simfs.Fault { return simfs.Fault{Skip: c.Op.Syncs() && skip(c)} })
	w := newSim(1)
	w.options.SpareBytes = 1 << 20
	for _, start := range []string{"first", "second"} {
		if _, err := w.open(disk); err != nil {
			return err
		}
		err := w.pass(2e9)
		left := mem.Clone().Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{})
		if err = errors.Join(err, w.e.Close()); err != nil {
			return err
		}
		if file, err := left.Stat(spareName); err != nil || file.Size != 1<<20 {
			return fmt.Errorf("after the %s start: %+v, %v", start, file, err)
		}
	}
	return nil
}

func keysOf(m map[string]string) (names []string) {
	for name := range m {
		names = append(names, name)
	}
	return names
}

// On a file system with copy-on-write, even a write into a prepared segment can find no space.
// The log then waits for the room of the spare file instead of stopping.
func TestLogWriteWithoutSpace(t *testing.T) {
	mem, full := simfs.NewMem(), false
	w := roomy(t, mem, 1<<30)
	must(t, w.e.Close())
	w.options.SpareBytes, w.options.Log.SyncInterval, w.options.Log.StagingBytes = 1<<20, time.Minute, -1 // its writes have no sync
	_, err := w.open(simfs.NewFaulty(mem, func(c simfs.Call) simfs.Fault {
		if full = full && (c.Op != simfs.OpTruncate || c.Name != spareName); full && (c.Op == simfs.OpWrite || c.Op == simfs.OpAllocate) {
			return simfs.Fault{Err: syscall.ENOSPC}
		}
		return simfs.Fault{}
	}))
	must(t, err)
	s := w.e.shards[0]
	st := w.newStream(t, store.Limits{})
	must(t, w.pass(3e9))
	full = true
	_, err = st.Messages.Append(&store.Message{Time: w.now, Subject: []byte("a")})
	must(t, err)
	for range 40 {
		w.now += 1e9
		s.app = quiet{player: w.apps[0]}
		s.Step(w.now)
		for w.e.turn() {
		}
	}
	if full || s.Err() != nil || s.Durable() != s.Mark() {
		t.Errorf("full %v, %d of %d durable: %v", full, s.Durable(), s.Mark(), s.Err())
	}
}
