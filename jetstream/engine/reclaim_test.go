package engine

import (
	"bytes"
	"cmp"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"path"
	"strings"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/store"
)

// sizeOf returns the size of the files below a folder.
func sizeOf(t *testing.T, disk vfs.FS, dir string) (n int64) {
	entries, err := disk.List(dir)
	must(t, err)
	for _, e := range entries {
		n += e.Size
		if e.Dir {
			n += sizeOf(t, disk, path.Join(dir, e.Name))
		}
	}
	return n
}

// roomy is a simulation of one shard whose files are sized for room bytes.
func roomy(t *testing.T, disk vfs.FS, room int64) *sim {
	w := newSim(1)
	w.options = Options{Workers: 1, RoomBytes: &room, Random: w.options.Random, ScrubRate: -1}
	w.options.Log.SettleAfter = -1
	w.stream = StreamOptions{}
	_, err := w.open(disk)
	must(t, err)
	return w
}

// newStream creates a stream on the first shard.
func (w *sim) newStream(t *testing.T, limits store.Limits) (st *StreamAsset) {
	o := w.stream
	o.Options.Limits = limits
	w.e.shards[0].CreateStream(nil, o, func(made *StreamAsset, err error) { must(t, err); st = made })
	return st
}

// put stores n messages of size bytes, a turn of them at a time, without time going by.
func (w *sim) put(t *testing.T, st *StreamAsset, n, size int, subject func(i int) string) {
	payload := make([]byte, size)
	for i := range n {
		_, err := st.Messages.Append(&store.Message{Time: w.now, Subject: []byte(subject(i)), Payload: payload})
		must(t, err)
		if (i+1)%(256<<10/size+1) == 0 {
			must(t, w.settle())
		}
	}
	must(t, w.settle())
}

func one(int) string { return "a" }

// Ten seconds after the load, the directory has little more than the existing messages, however
// the others were removed, also if the server was killed or stopped in between. Then the shard
// rests.
func TestSpaceReturns(t *testing.T) {
	const size = 2000
	r := seeds.Rand(t, 1)
	removeSome := func(keep func(seq store.Seq) bool) func(*sim, *StreamAsset, int) {
		return func(w *sim, st *StreamAsset, n int) {
			w.put(t, st, n, size, one)
			for seq := range store.Seq(n) {
				if !keep(seq + 1) {
					must(t, st.Messages.Remove(seq+1))
				}
			}
		}
	}
	purge := func(p store.Purge) func(*sim, *StreamAsset, int) {
		return func(w *sim, st *StreamAsset, n int) {
			w.put(t, st, n, size, func(i int) string { return fmt.Sprint("a.", i%3) })
			_, err := st.Messages.Purge(p)
			must(t, err)
		}
	}
	plain := func(w *sim, st *StreamAsset, n int) { w.put(t, st, n, size, one) }
	ways := []struct {
		name   string
		limits store.Limits
		load   func(w *sim, st *StreamAsset, n int)
	}{
		{"bytes", store.Limits{MaxBytes: 50 * size}, plain},
		{"messages", store.Limits{MaxMsgs: 10}, plain},
		{"age", store.Limits{MaxAge: 3 * time.Second}, plain},
		{"large", store.Limits{MaxMsgs: 1}, func(w *sim, st *StreamAsset, n int) { w.put(t, st, n/150+2, 150*size, one) }},
		{"overwrites", store.Limits{MaxMsgsPerSubject: 1}, func(w *sim, st *StreamAsset, n int) {
			w.put(t, st, n, size, func(int) string { return fmt.Sprint(r.IntN(n / 2)) })
		}},
		{"purge", store.Limits{}, purge(store.Purge{})},
		{"filter", store.Limits{}, purge(store.Purge{Filter: store.NewFilter("a.1")})},
		{"few deletions", store.Limits{}, removeSome(func(seq store.Seq) bool { return seq%4 != 0 })},
		{"few survivors", store.Limits{}, removeSome(func(seq store.Seq) bool { return seq%100 == 1 })},
		{"stream", store.Limits{}, func(w *sim, st *StreamAsset, n int) { plain(w, st, n); st.shard.DeleteStream(st) }},
	}
	for i, way := range ways {
		for k, streams := range []int{1, 30} {
			const messages = 6000
			disk := simfs.NewMem()
			w := roomy(t, disk, 1<<30)
			for range streams {
				way.load(w, w.newStream(t, way.limits), messages/streams)
			}
			must(t, w.settle())
			end := []string{"runs", "is killed", "stops"}[(i+k)%3]
			if end == "stops" {
				must(t, w.e.Close())
			}
			if end != "runs" {
				disk = disk.Crash(w.r, simfs.CrashOptions{})
				_, err := w.open(disk)
				must(t, err)
			}
			must(t, w.pass(10*time.Second))
			s, live := w.e.shards[0], int64(0)
			for _, st := range s.list {
				_, held := st.Messages.Held()
				live += int64(held)
			}
			blocks, log := sizeOf(t, disk, streamsDir), sizeOf(t, disk, logDir)
			if blocks > live+live/8+wasteAllowed+int64(streams)*32<<10 || log > 8<<20+8<<10 {
				t.Errorf("%s, %d streams, the server %s: %d bytes in streams and %d in the log for %d", way.name, streams, end, blocks, log, live)
			}
			if r := &s.reclaimer; r.at != 0 || len(r.sweeping)+len(r.queue) > 0 {
				t.Errorf("%s, %d streams, the server %s: no rest: %+v", way.name, streams, end, *r)
			}
		}
	}
}

// The files of a stream with a limit stay near that limit under a load, with small and large
// messages and with random overwrites.
func TestSpaceUnderLoad(t *testing.T) {
	const room = 8 << 20
	r := seeds.Rand(t, 1)
	for _, size := range []int{1000, 100_000, 300_000} {
		for _, limits := range []store.Limits{{MaxBytes: room}, {MaxMsgsPerSubject: 1}} {
			disk := simfs.NewMem()
			w := roomy(t, disk, room)
			st, peak := w.newStream(t, limits), int64(0)
			for range 24 {
				w.put(t, st, 1<<20/size, size, func(int) string { return fmt.Sprint(r.IntN(room / size)) })
				peak = max(peak, sizeOf(t, disk, "."))
			}
			if peak > room+room/4+3<<20 {
				t.Errorf("%d bytes with messages of %d and %+v", peak, size, limits)
			}
		}
	}
}

// Columns of removed messages do not keep the space that their records have returned.
func TestSparseBlocksShrink(t *testing.T) {
	disk := simfs.NewMem()
	w := roomy(t, disk, 1<<30)
	st := w.newStream(t, store.Limits{})
	const n = 100_000
	w.put(t, st, n, 1, one)
	for seq := store.Seq(2); seq < n; seq++ {
		must(t, st.Messages.Remove(seq))
	}
	must(t, w.pass(10*time.Second))
	if got := sizeOf(t, disk, streamsDir); got > n {
		t.Errorf("%d bytes for two messages", got)
	}
	must(t, w.e.Close())
	_, err := w.open(disk)
	must(t, err)
	var m store.Message
	must(t, w.e.shards[0].list[0].Messages.Load(n, &m))
}

// Chunks of an object are written once, in large transfers. Single messages of that size keep
// their single sync.
func TestChunksAreWrittenOnce(t *testing.T) {
	for _, size := range []int{64 << 10, 128 << 10} {
		var written, transfers int64
		w := roomy(t, simfs.NewFaulty(simfs.NewMem(), func(c simfs.Call) simfs.Fault {
			if strings.HasSuffix(c.Name, ".blk") && c.Op == simfs.OpWrite {
				written, transfers = written+c.Len, transfers+1
			}
			return simfs.Fault{}
		}), 1<<30)
		st := w.newStream(t, store.Limits{})
		w.put(t, st, 1, size, one)
		if transfers > 0 {
			t.Errorf("a single message of %d bytes is written directly", size)
		}
		w.put(t, st, 2*directRun/size, size, one)
		must(t, w.pass(time.Second))
		written, transfers = -int64(w.e.log.Stats().Bytes), 0
		payload := make([]byte, size)
		for i := range 128 {
			_, err := st.Messages.Append(&store.Message{Time: w.now, Subject: []byte("a"), Payload: payload})
			must(t, err)
			if i%32 == 31 {
				must(t, w.settle())
			}
		}
		if written += int64(w.e.log.Stats().Bytes); written > int64(128*size)*23/20 || transfers > 32 {
			t.Errorf("%d bytes in %d transfers for 128 messages of %d", written, transfers, size)
		}
	}
}

// A power cut at any call of sweeps and of a shrinking log loses nothing.
func TestCrashWhileReclaiming(t *testing.T) {
	seeds.Each(t, seeds.Count[uint64](1, 2), func(t *testing.T, seed uint64) {
		w, disk := newSim(seed), simfs.NewMem()
		w.options.RoomBytes = new(int64(64 << 10)) // so that every byte counts as waste
		w.options.Log.SegmentBytesMax, w.options.Log.PressureBytes, w.options.Log.LiveBytesMax = 128<<10, 1<<20, 4<<20
		w.stream.Options.BlockBytes = 64 << 10
		next, crashes := int64(-1), 0
		_, err := w.open(simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
			if next < 0 || c.Number < next || !c.Op.Changes() || t.Failed() {
				return simfs.Fault{}
			}
			next = c.Number + stride
			crashes++
			return simfs.Fault{Crash: true, After: func() error {
				r := rand.New(rand.NewPCG(seed, uint64(c.Number)))
				if err := w.fork(r).verify(disk.Clone().Crash(r, simfs.CrashOptions{Survive: float64(crashes%3) / 2}), r); err != nil {
					t.Errorf("crash at call %d (%v %s): %v", c.Number, c.Op, c.Name, err)
				}
				return nil
			}}
		}))
		must(t, err)
		st := w.newStream(t, store.Limits{})
		for i := range 80 {
			payload := make([]byte, 1500)
			seeds.Bytes{R: w.r}.Read(payload)
			_, err := st.Messages.Append(&store.Message{Time: w.now, Subject: []byte("a"), Payload: payload})
			must(t, err)
			if i%3 == 2 {
				must(t, st.Messages.Remove(store.Seq(i)))
			}
			must(t, w.settle())
		}
		w.apps[0].note()
		before := sizeOf(t, disk, logDir)
		next = 0
		must(t, w.pass(10*time.Second))
		u, log := st.Messages.Compactor().Usage(), sizeOf(t, disk, logDir)
		if u.Dead+u.Garbage > wasteMin || log > 2*w.options.Log.SegmentBytesMin+8<<10 || before < 4*log {
			t.Errorf("after %d crashes: %+v, the log has %d of %d bytes", crashes, u, log, before)
		}
	})
}

// Messages of a run are readable before, while and after the log writes them, and their memory
// is free afterwards.
func TestRunsAreReadable(t *testing.T) {
	r, w := seeds.Rand(t, 1), roomy(t, simfs.NewMem(), 1<<30)
	st := w.newStream(t, store.Limits{})
	must(t, w.settle())
	var sums []uint32
	check := func(i int) {
		var m store.Message
		if err := st.Messages.Load(store.Seq(i+1), &m); err != nil || crc32.ChecksumIEEE(m.Payload) != sums[i] {
			t.Fatalf("message %d: %v", i+1, err)
		}
	}
	most, payload := int32(0), make([]byte, 2*directAlways)
	for range 120 {
		p := payload[:directAlways+r.IntN(directAlways)]
		seeds.Bytes{R: r}.Read(p[:64])
		_, err := st.Messages.Append(&store.Message{Time: w.now, Subject: []byte("a"), Payload: p})
		must(t, err)
		sums, most = append(sums, crc32.ChecksumIEEE(p)), max(most, w.e.room.runs.Load())
		switch r.IntN(8) {
		case 0, 1:
			check(len(sums) - 1 - r.IntN(min(len(sums), 8)))
		case 2:
			st.shard.flush()
		case 3:
			w.e.turn()
		}
	}
	must(t, w.settle())
	for i := range sums {
		check(i)
	}
	if left := w.e.room.runs.Load(); most < 2 || left != 0 {
		t.Errorf("%d runs at most, %d at the end", most, left)
	}
}

// Crashes follow each other while keys with direct messages are overwritten and swept. A sweep
// after a crash must not use the name of a file that the crash has left for removal.
func TestCrashesBetweenSweeps(t *testing.T) {
	seeds.Each(t, max(2, seeds.Count[uint64](2, 5)/stride), func(t *testing.T, seed uint64) {
		w, disk := newSim(2*seed+1), simfs.NewMem()
		w.options.Shards, w.options.RoomBytes = 1, new(int64(1<<30))
		w.options.Log.SegmentBytesMin, w.options.Log.SegmentBytesMax = 1<<20, 1<<20 // it asks for no checkpoints
		w.options.Log.PressureBytes, w.options.Log.LiveBytesMax = 8<<20, 32<<20
		w.stream.Options.BlockBytes, w.stream.DirectBytes = 8<<20, 4000
		var want [][]moment
		for round := range 8 {
			var crashed *simfs.Mem
			left := -1 // changing calls until the crash
			report, err := w.open(simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
				if c.Op.Changes() && left >= 0 {
					if left--; left < 0 {
						want = w.want()
						crashed = disk.Clone()
						if w.r.IntN(2) == 0 { // a power cut, or else a kill
							crashed = crashed.Crash(w.r, simfs.CrashOptions{Survive: 0.5})
						}
					}
				}
				return simfs.Fault{}
			}))
			must(t, err)
			if err = cmp.Or(clean(report), w.same(want)); err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
			s := w.e.shards[0]
			if round == 0 {
				w.newStream(t, store.Limits{MaxMsgsPerSubject: 1})
				must(t, w.pass(time.Second))
			}
			for range 24 * (1 - round%2) { // every other round only sweeps
				m := store.Message{Time: w.now, Subject: []byte{'a' + byte(w.r.IntN(6))}, Payload: make([]byte, 2000+w.r.IntN(300_000))}
				seeds.Bytes{R: w.r}.Read(m.Payload[:16])
				_, err := s.list[0].Messages.Append(&m)
				must(t, err)
			}
			must(t, w.settle())
			w.apps[0].note()
			left = w.r.IntN(16 + 40*(round%2))
			must(t, w.pass(5*time.Second))
			disk, left = cmp.Or(crashed, disk.Clone()), -1
			if crashed == nil {
				want = w.want()
			}
		}
	})
}

// The log overwrites an erased message before it removes the file in a rest, and is small after
// ten seconds all the same.
func TestErasureBeforeRest(t *testing.T) {
	disk := simfs.NewMem()
	w := roomy(t, simfs.NewFaulty(disk, func(c simfs.Call) simfs.Fault {
		if c.Op == simfs.OpRemove {
			if content, _ := vfs.ReadFile(disk, c.Name, 64<<20); bytes.Contains(content, []byte(secret)) {
				t.Errorf("%s is removed with the message in it", c.Name)
			}
		}
		return simfs.Fault{}
	}), 1<<30)
	st := w.newStream(t, store.Limits{})
	seq, err := st.Messages.Append(&store.Message{Time: w.now, Subject: []byte("x"), Payload: []byte(secret)})
	must(t, err)
	w.put(t, st, 1200, 10_000, one)
	must(t, st.Messages.Erase(seq))
	must(t, w.pass(10*time.Second))
	if names, log := readable(t, disk), sizeOf(t, disk, logDir); len(names) > 0 || log > 8<<20+8<<10 {
		t.Errorf("the message is in %v, the log has %d bytes", names, log)
	}
}
