package engine

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"testing"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/store"
)

// Damage in the middle of the log is reported, the messages that were there are
// lost and not merely missing, the rest is readable, and all of that is remembered
// when the log has forgotten its damage.
func TestDamagedLog(t *testing.T) {
	disk, w := simfs.NewMem(), newSim(1)
	w.options.Shards, w.options.Keys, w.stream.Keys = 1, nil, nil
	w.options.Log.SegmentBytesMin, w.options.Log.SegmentBytesMax = 1<<20, 1<<20
	w.options.Log.PressureBytes, w.options.Log.LiveBytesMax = 8<<20, 32<<20
	w.stream.Options.Limits = store.Limits{}
	_, err := w.open(disk)
	must(t, err)
	s := w.e.shards[0]
	var st *StreamAsset
	s.CreateStream([]byte("s"), w.stream, func(made *StreamAsset, err error) { must(t, err); st = made })
	must(t, w.settle())
	const n = 60
	var places []int64 // where the batch of a message ends
	for i := range n {
		m := store.Message{Time: int64(i + 1), Subject: []byte("a"), Payload: make([]byte, 500)}
		_, err := st.Messages.Append(&m)
		must(t, err)
		if i == n-1 {
			must(t, st.Messages.Remove(store.Seq(30))) // of what will be lost
		}
		must(t, w.settle())
		places = append(places, s.writer.end.Offset())
	}
	name := "log/seg-000001.log"
	disk = disk.Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{Survive: 1})
	must(t, disk.Corrupt(name, func(b []byte) []byte {
		clear(b[vfs.AlignUp(places[24]):vfs.AlignUp(places[34])]) // messages 26 to 35
		return b
	}))
	for round := range 3 {
		report, err := w.open(disk)
		must(t, err)
		if got := len(report.Log.Damages); (got > 0) != (round == 0) {
			t.Fatalf("round %d: damages %v", round, report.Log.Damages)
		}
		if len(report.Broken) > 0 {
			t.Fatalf("round %d: %+v", round, report.Broken)
		}
		st := w.e.shards[0].list[0]
		state, err := st.Messages.State()
		must(t, err)
		if state.Last != n || state.Msgs != n-10 {
			t.Errorf("round %d: %+v", round, state)
		}
		var m store.Message
		for seq := store.Seq(1); seq <= n; seq++ {
			err := st.Messages.Load(seq, &m)
			if seq > 25 && seq <= 35 {
				if !errors.Is(err, store.ErrCorrupt) {
					t.Errorf("round %d: load %d: %v", round, seq, err)
				}
			} else if err != nil {
				t.Errorf("round %d: load %d: %v", round, seq, err)
			}
		}
		var lost *store.LostError
		if err := st.Messages.LoadNext(store.Filter{}, 20, &m); err != nil {
			t.Error(err)
		}
		if err := st.Messages.LoadNext(store.Filter{}, 26, &m); !errors.As(err, &lost) || lost.First != 26 || lost.Last != 35 {
			t.Errorf("round %d: next: %v", round, err)
		}
		// The damaged segment goes to quarantine when the log is in another
		// and everybody has a checkpoint behind it.
		for range 3 {
			_, err = w.e.shards[0].CreateConsumer(st, nil)
			must(t, err)
			must(t, w.settle())
			w.now += 3e9
		}
		must(t, w.e.Close())
		if _, err := disk.List("log/quarantine"); err != nil {
			t.Errorf("round %d: the damaged segment is not kept: %v", round, err)
		}
		disk = disk.Crash(rand.New(rand.NewPCG(1, uint64(round))), simfs.CrashOptions{})
	}
}

// A stream that cannot be opened when the log is damaged, and whose records were all
// in the damaged range, is told so when it can be opened again: the log has forgotten.
func TestDamageOfBrokenStream(t *testing.T) {
	disk, w := simfs.NewMem(), newSim(1)
	w.options.Shards, w.options.Keys, w.stream.Keys = 1, nil, nil
	w.options.Log.SegmentBytesMin, w.options.Log.SegmentBytesMax = 1<<20, 1<<20
	w.options.Log.PressureBytes, w.options.Log.LiveBytesMax = 8<<20, 32<<20
	_, err := w.open(disk)
	must(t, err)
	s := w.e.shards[0]
	var victim, other *StreamAsset
	for _, st := range []**StreamAsset{&victim, &other} {
		s.CreateStream([]byte("s"), w.stream, func(made *StreamAsset, err error) { must(t, err); *st = made })
		must(t, w.settle())
	}
	w.now += 5e9
	must(t, w.settle()) // the catalog's files have both
	fill(t, w, victim, 10)
	end := vfs.AlignUp(s.writer.end.Offset())
	fill(t, w, other, 3)
	id, healthy := victim.id, other.id
	disk = disk.Crash(w.r, simfs.CrashOptions{})
	must(t, disk.Corrupt("log/seg-000001.log", func(b []byte) []byte { clear(b[2*vfs.BlockSize : end]); return b }))
	restore := hide(t, disk, id)
	for round := range 3 {
		report, err := w.open(disk)
		must(t, err)
		if got := len(report.Log.Damages); (got > 0) != (round == 0) || len(report.Broken) != 1 {
			t.Fatalf("round %d: damages %v, broken %v", round, report.Log.Damages, report.Broken)
		}
		if want := []ID{healthy}; round == 0 && !slices.Equal(report.Lacking, want) {
			t.Errorf("lacking %v, want %v", report.Lacking, want)
		}
		for range 3 { // until the log is in another segment and the catalog says so
			fill(t, w, w.e.shards[0].streams[healthy], 1)
			w.now += 3e9
		}
		must(t, w.e.Close())
	}
	restore(disk)
	for round := range 2 {
		report, err := w.open(disk)
		must(t, err)
		want := []ID{id}
		if round > 0 {
			want = nil // a checkpoint has it
		}
		if len(report.Broken) > 0 || !slices.Equal(report.Lacking, want) {
			t.Errorf("round %d: lacking %v, want %v; broken %v", round, report.Lacking, want, report.Broken)
		}
		must(t, w.e.Close())
	}
}

// Every byte of one copy of the catalog and of a consumer flipped, every length of
// it, and the copy gone: the other copy serves, and the bad one is made again. Both
// copies: refused, not guessed.
func TestCopiesDamaged(t *testing.T) {
	disk := simfs.NewMem()
	w, victim, _ := pairOf(t, disk, 1)
	var c *ConsumerAsset
	for _, c = range victim.consumers {
		checkpoint(t, w, &victim.asset, &c.asset)
	}
	must(t, w.e.Close())
	id := victim.id
	consumer := path.Join(streamDir(id), consumersDir, consumerName(c.id))
	for _, names := range [][2]string{catalogNames, {consumer + ".a", consumer + ".b"}} {
		for _, name := range names {
			e, err := disk.Stat(name)
			must(t, err)
			try := func(what string, change func(*simfs.Mem)) {
				broken := disk.Clone()
				change(broken)
				report, err := w.open(broken)
				if err != nil || len(report.Broken) > 0 {
					t.Fatalf("%s: %v, %+v", what, err, report)
				}
				if err := intact(w.e.shards[0], id, 40); err != nil {
					t.Fatalf("%s: %v", what, err)
				}
				must(t, w.settle())
				was, err := vfs.ReadFile(broken, names[0], 1<<20)
				must(t, err)
				if is, err := vfs.ReadFile(broken, names[1], 1<<20); err != nil || string(is) != string(was) {
					t.Fatalf("%s: the copies differ afterwards: %v", what, err)
				}
			}
			for at := int64(0); at < e.Size; at++ {
				try(fmt.Sprintf("%s, byte %d", name, at), func(m *simfs.Mem) { must(t, m.FlipBit(name, at*8+at%8)) })
				try(fmt.Sprintf("%s cut to %d", name, at), func(m *simfs.Mem) { must(t, m.Cut(name, at)) })
			}
			try(name+" removed", func(m *simfs.Mem) { must(t, m.Remove(name)) })
		}
		broken := disk.Clone()
		for i, name := range names {
			must(t, broken.FlipBit(name, 8*int64(20+i)))
		}
		report, err := w.open(broken)
		if err == nil {
			err = report.Broken[c.id]
		}
		if !errors.Is(err, ErrCorrupt) && !errors.Is(err, store.ErrCorrupt) {
			t.Errorf("both copies of %s: %v", names[0], err)
		}
	}
}

// A directory of a later version is refused with a message that says so, and is not
// touched, even if the older copy of the catalog could be read.
func TestLaterVersion(t *testing.T) {
	disk := simfs.NewMem()
	w, _ := plain(t, disk)
	must(t, w.e.Close())
	for _, names := range [][]string{catalogNames[:], catalogNames[1:]} {
		later := disk.Clone()
		for _, name := range names {
			must(t, later.Corrupt(name, func(b []byte) []byte {
				little.PutUint16(b[4:], catalogVersion+1)
				return little.AppendUint64(b[:len(b)-8], xxhash.Sum64(b[:len(b)-8]))
			}))
		}
		before := contents(t, later, ".")
		if _, err := w.open(later); !errors.Is(err, ErrVersion) {
			t.Fatalf("%v: %v", names, err)
		}
		if _, err := InspectCatalog(later, w.options.Keys); !errors.Is(err, ErrVersion) {
			t.Errorf("looked at a later version with %v", err)
		}
		if !maps.Equal(before, contents(t, later, ".")) {
			t.Errorf("%v: files were changed", names)
		}
	}
}
