package engine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
	"peregrine/jetstream/store"
)

// pairOf is an engine with two streams in a small log, of which the first has a
// checkpoint of its first messages and more in the log.
func pairOf(t *testing.T, fsys vfs.FS, seed uint64) (w *sim, victim, other *StreamAsset) {
	w = newSim(seed)
	w.options.Shards = 1
	w.options.Log.SyncInterval = 0
	w.options.Log.PressureBytes, w.options.Log.LiveBytesMax = 64<<10, 256<<10
	w.stream = StreamOptions{FlushBytes: 8 << 10, CacheBytes: 8 << 10, Keys: w.options.Keys}
	w.stream.Options.ChunkBytes, w.stream.Options.BlockBytes = 2<<10, 16<<10
	_, err := w.open(fsys)
	must(t, err)
	s := w.e.shards[0]
	for _, st := range []**StreamAsset{&victim, &other} {
		s.CreateStream([]byte("s"), w.stream, func(made *StreamAsset, err error) { must(t, err); *st = made })
		must(t, w.settle())
	}
	c, err := s.CreateConsumer(victim, nil)
	must(t, err)
	fill(t, w, victim, 20)
	must(t, c.State.Apply(&store.ConsumerChange{Delivered: store.Position{Delivery: 3, Stream: 3}}))
	checkpoint(t, w, &victim.asset, &other.asset, &c.asset)
	fill(t, w, victim, 20)
	must(t, victim.Messages.Remove(7))
	must(t, c.State.Apply(&store.ConsumerChange{Delivered: store.Position{Delivery: 9, Stream: 9}}))
	must(t, w.settle())
	return w, victim, other
}

func fill(t *testing.T, w *sim, st *StreamAsset, n int) {
	t.Helper()
	for range n {
		state, err := st.Messages.State()
		must(t, err)
		_, err = st.Messages.Append(&store.Message{Time: w.now, Subject: []byte("a"), Payload: content(uint64(state.Last) + 1)})
		must(t, err)
		must(t, w.settle())
	}
}

func content(seq uint64) []byte { return fmt.Appendf(make([]byte, 400), "%d", seq) }

// intact checks the victim's messages and its consumer.
func intact(s *Shard, id ID, n uint64) error {
	st := s.streams[id]
	if st == nil {
		return errors.New("the stream is not open")
	}
	var m store.Message
	for seq := uint64(1); seq <= n; seq++ {
		err := st.Messages.Load(store.Seq(seq), &m)
		if seq == 7 {
			if !errors.Is(err, store.ErrNotFound) {
				return fmt.Errorf("removed message: %v", err)
			}
			continue
		}
		if err != nil || string(m.Payload) != string(content(seq)) {
			return fmt.Errorf("message %d: %v", seq, err)
		}
	}
	if state, err := st.Messages.State(); err != nil || uint64(state.Last) != n {
		return fmt.Errorf("%+v, %v", state, err)
	}
	for _, c := range st.consumers {
		if d := c.State.Delivered(); d.Delivery != 9 {
			return fmt.Errorf("consumer delivered %+v", d)
		}
		return nil
	}
	return errors.New("no consumer")
}

// hide takes the states of a stream away and returns a function that brings them
// back.
func hide(t *testing.T, disk *simfs.Mem, id ID) (restore func(*simfs.Mem)) {
	was := map[string][]byte{}
	for _, base := range []string{"state.a", "state.b"} {
		name := path.Join(streamDir(id), messagesDir, base)
		content, err := vfs.ReadFile(disk, name, 1<<20)
		must(t, err)
		was[name] = content
		must(t, disk.Corrupt(name, func(b []byte) []byte { clear(b); return b }))
	}
	return func(disk *simfs.Mem) {
		for name, content := range was {
			must(t, disk.Corrupt(name, func([]byte) []byte { return content }))
		}
	}
}

// A stream that cannot be opened does not hold the log; when it can be opened again,
// after any number of starts, it is what it was.
func TestBrokenStreamLeavesLog(t *testing.T) {
	for seed := uint64(1); seed <= 4; seed++ {
		disk := simfs.NewMem()
		w, victim, _ := pairOf(t, disk, seed)
		id := victim.id
		disk = disk.Crash(w.r, simfs.CrashOptions{})
		restore := hide(t, disk, id)
		for round := range 3 {
			report, err := w.open(disk)
			must(t, err)
			if len(report.Broken) != 2 || report.Streams != 1 {
				t.Fatalf("%+v", report)
			}
			s := w.e.shards[0]
			first := w.e.log.Stats().First
			fill(t, w, s.list[0], 800)
			if st := w.e.log.Stats(); st.First == first || st.LiveBytes > 128<<10 {
				t.Fatalf("round %d: the log is held: %+v", round, st)
			}
			if round == 1 {
				must(t, w.e.Close())
			}
			disk = disk.Crash(w.r, simfs.CrashOptions{})
		}
		restore(disk)
		for round := range 2 {
			report, err := w.open(disk)
			must(t, err)
			if len(report.Broken) > 0 {
				t.Fatalf("%+v", report)
			}
			must(t, intact(w.e.shards[0], id, 40))
			must(t, w.settle())
			if _, err := disk.Stat(tailFile(id, 0)); err == nil {
				t.Errorf("round %d: the tail is still there after a checkpoint", round)
			}
			disk = disk.Crash(w.r, simfs.CrashOptions{})
		}
	}
}

// A crash anywhere while records are set aside loses none of them.
func TestSpillCrash(t *testing.T) {
	must(t, tailScenario(t, func(simfs.Call) bool { return false }))
}

// tailScenario sets the records of a broken stream aside, uses the log on, crashes
// anywhere, and brings the stream back.
func tailScenario(t *testing.T, skip func(simfs.Call) bool) error {
	disk := simfs.NewMem()
	w, victim, _ := pairOf(t, disk, 1)
	id := victim.id
	disk = disk.Crash(w.r, simfs.CrashOptions{})
	restore := hide(t, disk, id)
	for n := int64(1); ; n++ {
		before, crashed, opening := disk.Clone(), (*simfs.Mem)(nil), true
		r := rand.New(rand.NewPCG(1, uint64(n)))
		_, err := w.open(simfs.NewFaulty(before, func(c simfs.Call) simfs.Fault {
			if opening && crashed == nil && c.Number >= n && c.Op.Changes() {
				n = c.Number
				return simfs.Fault{Crash: true, After: func() error {
					crashed = before.Crash(r, simfs.CrashOptions{Survive: 0.5})
					return vfs.ErrCrashed
				}}
			}
			return simfs.Fault{Skip: c.Op.Syncs() && skip(c)}
		}))
		last := crashed == nil
		opening = false
		if last {
			if err != nil {
				return err
			}
			fill(t, w, w.e.shards[0].list[0], 300) // its segments are used again
			crashed = before.Crash(r, simfs.CrashOptions{})
		} else {
			if _, err := w.open(crashed); err != nil { // it is broken still
				return fmt.Errorf("crash at call %d: %w", n, err)
			}
			fill(t, w, w.e.shards[0].list[0], 300)
			crashed = crashed.Crash(r, simfs.CrashOptions{})
		}
		restore(crashed)
		if _, err := w.open(crashed); err != nil {
			return fmt.Errorf("crash at call %d: %w", n, err)
		}
		if err := intact(w.e.shards[0], id, 40); err != nil {
			return fmt.Errorf("crash at call %d: %w", n, err)
		}
		if last {
			return nil
		}
	}
}

// A tail that is damaged anywhere is told, and the stream stays closed: it is not
// opened with less.
func TestTailFlipped(t *testing.T) {
	disk := simfs.NewMem()
	w, victim, _ := pairOf(t, disk, 1)
	id := victim.id
	disk = disk.Crash(w.r, simfs.CrashOptions{})
	restore := hide(t, disk, id)
	_, err := w.open(disk)
	must(t, err)
	fill(t, w, w.e.shards[0].list[0], 300)
	disk = disk.Crash(w.r, simfs.CrashOptions{})
	restore(disk)
	e, err := disk.Stat(tailFile(id, 0))
	must(t, err)
	check := func(broken *simfs.Mem, what string) {
		report, err := w.open(broken)
		must(t, err)
		if intact(w.e.shards[0], id, 40) == nil {
			t.Fatalf("%s: not noticed", what)
		}
		if err := report.Broken[id]; !errors.Is(err, ErrCorrupt) {
			t.Fatalf("%s: %v", what, err)
		}
		if _, err := broken.Stat(tailFile(id, 0)); err != nil {
			t.Fatalf("%s: the tail is gone: %v", what, err)
		}
	}
	for at := range seeds.Sweep(t, e.Size, 61) {
		broken := disk.Clone()
		must(t, broken.FlipBit(tailFile(id, 0), at*8+at%8))
		check(broken, fmt.Sprintf("byte %d of %d", at, e.Size))
		broken = disk.Clone()
		must(t, broken.Cut(tailFile(id, 0), at))
		check(broken, fmt.Sprintf("cut to %d", at))
	}
}

// A damaged range that begins before the end of a tail and ends behind it takes
// records that the tail does not have.
func TestTailHasDamage(t *testing.T) {
	disk := simfs.NewMem()
	for _, items := range [][]tailItem{{{position: 9, data: []byte("a")}}, {{position: 5, damageTo: 8}, {position: 5, damageTo: 20}}, {{position: 5, damageTo: 20}}} {
		w, err := newTail(disk, "t", 7, 20)
		must(t, err)
		for _, item := range items {
			must(t, w.add(item))
		}
		must(t, w.finish())
	}
	r, err := openTail(disk, "t", 7, 20)
	must(t, err)
	var got []commitlog.Position
	must(t, r.each(func(item tailItem) error { got = append(got, item.damageTo); return nil }))
	if want := []commitlog.Position{0, 20}; !slices.Equal(got, want) {
		t.Errorf("damaged up to %v, want %v", got, want)
	}
}

// A stream whose disk fails stops alone, and does not hold the log; what was durable
// of it is there at the next start.
func TestStoppedStreamLeavesLog(t *testing.T) {
	failing := ""
	below := simfs.NewMem()
	fsys := simfs.NewFaulty(below, func(c simfs.Call) simfs.Fault {
		if failing != "" && strings.HasPrefix(c.Name, failing) && c.Op == simfs.OpWrite {
			return simfs.Fault{Err: syscall.EIO}
		}
		return simfs.Fault{}
	})
	w, victim, other := pairOf(t, fsys, 2)
	id := victim.id
	failing = path.Join(streamDir(id), messagesDir) + "/"
	s := w.e.shards[0]
	victim.want = true
	s.enqueue(&victim.asset)
	if err := w.settle(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the application was told %v", err)
	}
	w.doubt = nil
	if victim.Messages.Stopped() == nil {
		t.Fatal("the stream did not stop")
	}
	fill(t, w, other, 1500)
	if st := w.e.log.Stats(); st.LiveBytes > 160<<10 {
		t.Fatalf("the log is held: %+v", st)
	}
	failing = ""
	disk := below.Crash(w.r, simfs.CrashOptions{})
	report, err := w.open(disk)
	must(t, err)
	if len(report.Broken) > 0 {
		t.Fatalf("%+v", report)
	}
	must(t, intact(w.e.shards[0], id, 40))
}

// A stream may stop when the log has asked for its checkpoint, or while its records
// are being set aside: the log, which asks once, need not ask again.
func TestStopsWhenAsked(t *testing.T) {
	disk := simfs.NewMem()
	w, victim, _ := pairOf(t, disk, 2)
	must(t, w.e.Close())
	w.options.Log.PressureBytes, w.options.Log.LiveBytesMax = 1<<20, 4<<20 // it does not ask by itself
	w.options.Workers = 4
	_, err := w.open(disk)
	must(t, err)
	s := w.e.shards[0]
	victim = s.streams[victim.id]
	fill(t, w, victim, 40)
	oldest := victim.owner.Oldest()
	first, second := commitlog.Position((oldest.Segment()+1)<<32), commitlog.Position((oldest.Segment()+2)<<32)
	if oldest == 0 || second > s.writer.end {
		t.Fatalf("the log ends at %v, the stream needs %v", s.writer.end, oldest)
	}
	s.asked(ask{owner: victim.owner.ID(), before: first})
	victim.Messages.Stop(syscall.EIO)
	s.app = nil
	s.Step(w.now)
	if !victim.busy {
		t.Fatal("its records are not being set aside")
	}
	s.asked(ask{owner: victim.owner.ID(), before: second})
	must(t, w.settle())
	if oldest := victim.owner.Oldest(); oldest != 0 && oldest < second {
		t.Errorf("it needs %v, the log asked for %v", oldest, second)
	}
}

// Records of an owner that nobody knows are set aside and told.
func TestUnknownOwner(t *testing.T) {
	disk := simfs.NewMem()
	w, victim, _ := pairOf(t, disk, 3)
	id := victim.id
	disk = disk.Crash(w.r, simfs.CrashOptions{})
	log, _, err := commitlog.Open(disk, logDir, w.options.Log, commitlog.Replay{})
	must(t, err)
	writer := log.NewWriter(nil)
	var b commitlog.Batch
	for i := range 5 {
		b.AddParts(writer.Owner(999), 3, fmt.Appendf(nil, "nobody's %d", i), nil)
	}
	for writer.Append(&b) == commitlog.ErrFull {
		log.Prepare()
	}
	for log.Step() {
	}
	must(t, log.Close())
	for round := range 2 {
		report, err := w.open(disk)
		must(t, err)
		must(t, w.settle())
		must(t, intact(w.e.shards[0], id, 40))
		name := path.Join(quarantineDir, consumerName(999)+tailEnding)
		if round == 0 && (report.Unknown != 5 || len(report.Quarantined) != 1 || report.Quarantined[0] != name) {
			t.Fatalf("%+v", report)
		}
		tail, err := openTail(disk, name, report.Log.Identity, 999)
		must(t, err)
		n := 0
		must(t, tail.each(func(item tailItem) error {
			if want := fmt.Sprintf("nobody's %d", n); string(item.data) != want || item.kind != 3 {
				return fmt.Errorf("%q, want %q", item.data, want)
			}
			n++
			return nil
		}))
		if n != 5 {
			t.Errorf("%d records are kept", n)
		}
		must(t, w.e.Close())
	}
}

// Without its key a stream is left alone, and its log records too; with the key it
// is all there.
func TestKeyComesBack(t *testing.T) {
	disk := simfs.NewMem()
	w, victim, _ := pairOf(t, disk, 4)
	id := victim.id
	for seed := uint64(5); len(w.options.Keys) == 0; seed++ {
		disk = simfs.NewMem()
		w, victim, _ = pairOf(t, disk, seed)
		id = victim.id
	}
	disk = disk.Crash(w.r, simfs.CrashOptions{})
	right := w.options.Stream
	w.options.Stream = func(x ID, meta []byte) StreamOptions {
		o := right(x, meta)
		if x == id {
			o.Keys = []store.Key{store.DeriveKey(store.AES, "another", "key", "")}
		}
		return o
	}
	report, err := w.open(disk)
	must(t, err)
	if !errors.Is(report.Broken[id], store.ErrKey) {
		t.Fatalf("%+v", report)
	}
	fill(t, w, w.e.shards[0].list[0], 600)
	must(t, w.e.Close())
	w.options.Stream = right
	_, err = w.open(disk)
	must(t, err)
	must(t, intact(w.e.shards[0], id, 40))
}

// With a sync interval, a power cut can leave a log without any record, and so without an end. It can
// also bring back a tail that was removed. A checkpoint must then not go back before that tail.
func TestCheckpointBesideAnEmptyLog(t *testing.T) {
	w := newSim(1)
	w.options.Shards = 1
	_, err := w.open(simfs.NewMem())
	must(t, err)
	s := w.e.shards[0]
	var st *StreamAsset
	s.CreateStream([]byte("s"), w.stream, func(made *StreamAsset, err error) { must(t, err); st = made })
	must(t, w.settle())
	fill(t, w, st, 3)
	checkpoint := func() commitlog.Position {
		st.want = true
		s.enqueue(&st.asset)
		must(t, w.settle())
		return st.position
	}
	before := checkpoint()
	s.writer.end = 0
	if after := checkpoint(); before == 0 || after != before {
		t.Errorf("the checkpoint has moved from %v to %v", before, after)
	}
	st.tail, st.tailName = before+100, tailFile(st.id, 0)
	if after := checkpoint(); after <= before+100 || st.tail != 0 {
		t.Errorf("the checkpoint at %v does not include the tail up to %v", after, before+100)
	}
}
