package commitlog

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"syscall"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// scrubAll does a round and returns what it found.
func scrubAll(l *Log) (found []Damage, bytes int64) {
	sc := l.NewScrub()
	for more := true; more; {
		var some []Damage
		some, more = sc.Next()
		found = append(found, some...)
	}
	return found, sc.Bytes
}

// scrubWorld is a log with a few full segments, of which nobody has a checkpoint.
func scrubWorld(t *testing.T, fsys vfs.FS, options Options) *world {
	w := newWorld(fsys, options, 3)
	must(t, w.open())
	for len(w.log.core.live) < 4 {
		must(t, w.append(3))
		for w.log.Step() {
		}
		w.log.Prepare()
	}
	return w
}

// Any flipped bit of a full segment that an opening would tell of is found beside
// appends. Owners are asked for checkpoints; when all have one, the next
// opening knows nothing of it and the file is in quarantine.
func TestScrub(t *testing.T) {
	options := smallOptions()
	options.PressureBytes, options.LiveBytesMax = 1<<20, 4<<20
	disk := simfs.NewMem()
	w := scrubWorld(t, disk, options)
	if found, n := scrubAll(w.log); len(found) > 0 || n < 3*options.SegmentBytesMin/2 {
		t.Fatalf("a sound log: %v in %d bytes", found, n)
	}
	s := w.log.core.live[1]
	used := int64(w.log.core.live[2].begins.end.Offset())
	must(t, w.finish(true))
	hits, missed := 0, 0
	flip := func(bit int64) {
		broken := disk.Clone()
		must(t, broken.FlipBit(path.Join(testDir, s.name), bit))
		_, opened, err := Open(broken, testDir, options, Replay{})
		must(t, err)
		broken = disk.Clone()
		w := newWorld(broken, options, 3)
		w.log, _, err = Open(broken, testDir, options, Replay{})
		must(t, err)
		w.writer = w.log.NewWriter(w)
		for id := OwnerID(1); id <= 4; id++ {
			w.owners[id] = &modelOwner{id: id, handle: w.writer.Owner(id)}
		}
		must(t, broken.FlipBit(path.Join(testDir, s.name), bit))
		found, _ := scrubAll(w.log)
		if len(opened.Damages)+len(opened.Repaired) == 0 {
			if missed++; len(found) > 0 {
				t.Errorf("bit %d is of nothing that is needed: %v", bit, found)
			}
			return
		}
		if hits++; len(found) != 1 || found[0].File != s.name || found[0].From.Segment() != s.number {
			t.Fatalf("bit %d of %d: found %v", bit, 8*used, found)
		}
		if again, _ := scrubAll(w.log); len(again) > 0 {
			t.Fatalf("bit %d is told again: %v", bit, again)
		}
		w.log.Step() // delivers what is asked
		before := at(w.log.core.live[2].number, segmentHead)
		for id, o := range w.owners {
			if w.asked[id] != before {
				t.Fatalf("bit %d: owner %d is asked for %v, want %v", bit, id, w.asked[id], before)
			}
			o.handle.Need(before)
		}
		for w.log.Prepare() {
		}
		if kept, err := broken.List(path.Join(testDir, quarantineDir)); err != nil || len(kept) != 1 {
			t.Fatalf("bit %d: quarantine %v, %v", bit, kept, err)
		}
		must(t, w.log.lock.Close())
		_, report, err := Open(broken.Clone(), testDir, options, Replay{})
		must(t, err)
		if len(report.Damages)+len(report.Repaired) > 0 {
			t.Fatalf("bit %d: afterwards %+v", bit, report)
		}
	}
	for at := int64(0); at < used; at += 1 + at/64 {
		flip(8*at + at%8)
	}
	flip(8 * (s.size - 5))
	if hits < 300 || missed == 0 || missed > hits/4 {
		t.Errorf("%d bits are of something, %d of nothing", hits, missed)
	}
}

// A segment that cannot be read is damaged, too: the next opening could not read it
// either. A read that fails once is not.
func TestScrubUnreadable(t *testing.T) {
	options := smallOptions()
	options.PressureBytes, options.LiveBytesMax = 1<<20, 4<<20
	name, fails := "", 0
	w := scrubWorld(t, simfs.NewFaulty(simfs.NewMem(), func(c simfs.Call) simfs.Fault {
		if c.Op == simfs.OpRead && name != "" && strings.HasPrefix(c.Name, name) && c.Off <= 3*vfs.BlockSize && c.Off+c.Len > 3*vfs.BlockSize && fails > 0 {
			fails--
			return simfs.Fault{Err: syscall.EIO}
		}
		return simfs.Fault{}
	}), options)
	name, fails = path.Join(testDir, w.log.core.live[0].name), 1
	if found, _ := scrubAll(w.log); len(found) > 0 || fails > 0 {
		t.Errorf("after one failure: %v", found)
	}
	fails = 1000
	if found, _ := scrubAll(w.log); len(found) != 1 {
		t.Errorf("found %v", found)
	}
}

// A disk that reads blocks, but not many at once, holds a round up no longer than to
// read them so.
func TestScrubLargeReadsFail(t *testing.T) {
	options := smallOptions()
	options.PressureBytes, options.LiveBytesMax = 1<<20, 4<<20
	fails := false
	w := scrubWorld(t, simfs.NewFaulty(simfs.NewMem(), func(c simfs.Call) simfs.Fault {
		if fails && c.Op == simfs.OpRead && c.Len > vfs.BlockSize {
			return simfs.Fault{Err: syscall.EIO}
		}
		return simfs.Fault{}
	}), options)
	fails = true
	sc := w.log.NewScrub()
	for range w.log.core.live {
		if found, _ := sc.Next(); len(found) > 0 {
			t.Errorf("found %v", found)
		}
	}
	if _, more := sc.Next(); more || sc.Bytes < 3*options.SegmentBytesMin {
		t.Errorf("not at the end after %d bytes", sc.Bytes)
	}
}

// A segment of which the last batch is being written is not looked at yet.
func TestScrubBesideWrite(t *testing.T) {
	w, writing, looked := (*world)(nil), false, 0
	w = scrubWorld(t, simfs.NewFaulty(simfs.NewMem(), func(c simfs.Call) simfs.Fault {
		if !writing || c.Op != simfs.OpWriteSync {
			return simfs.Fault{}
		}
		writing = false
		full := len(w.log.core.live)
		for len(w.log.core.live) == full && !w.full {
			must(t, w.append(1))
		}
		if len(w.log.core.live) > full {
			looked++
			if found, _ := scrubAll(w.log); len(found) > 0 {
				t.Errorf("found %v", found)
			}
		}
		return simfs.Fault{}
	}), smallOptions())
	for range 100 {
		must(t, w.append(1))
		writing = true
		w.log.Step()
		writing = false
		for w.log.Step() || w.log.Prepare() {
		}
	}
	if looked == 0 {
		t.Error("no segment was begun during a write")
	}
}

// A scrub wakes the writer to request checkpoints, also if the log is otherwise idle.
func TestScrubWakes(t *testing.T) {
	disk := simfs.NewMem()
	w := scrubWorld(t, disk, smallOptions())
	must(t, disk.FlipBit(path.Join(testDir, w.log.core.live[0].name), 8*segmentHead))
	for w.log.commit.Rung() {
		w.log.commit.Clear()
	}
	if found, _ := scrubAll(w.log); len(found) != 1 || !w.log.commit.Rung() {
		t.Errorf("found %v, and nobody is woken", found)
	}
}

// A damaged file that nobody needs any more is kept, also if the log is closed at once.
func TestEvidenceAtClose(t *testing.T) {
	disk := simfs.NewMem()
	w := scrubWorld(t, disk, smallOptions())
	must(t, disk.FlipBit(path.Join(testDir, w.log.core.live[1].name), 8*segmentHead))
	if found, _ := scrubAll(w.log); len(found) != 1 {
		t.Fatalf("found %v", found)
	}
	for _, o := range w.owners {
		o.handle.Need(w.log.Committed())
	}
	must(t, w.log.Close())
	if kept, err := disk.List(path.Join(testDir, quarantineDir)); err != nil || len(kept) != 1 {
		t.Errorf("quarantine %v, %v", kept, err)
	}
}

// What Replay gives beside appends ends where the next segment begins: damage before
// that is told, not taken for the end of the log.
func TestReplayTellsDamageAtTheEnd(t *testing.T) {
	options := smallOptions()
	options.PressureBytes, options.LiveBytesMax = 1<<20, 4<<20
	disk := simfs.NewMem()
	w := scrubWorld(t, disk, options)
	s, next := w.log.core.live[1], w.log.core.live[2]
	last := w.model[0]
	for _, m := range w.model {
		if m.position < next.begins.end {
			last = m
		}
	}
	must(t, disk.FlipBit(path.Join(testDir, s.name), 8*(last.position.Offset()+recordHead-1)))
	var got []Position
	var damages []Damage
	must(t, w.log.Replay(at(s.number, 0), at(next.number, 0), Replay{
		Record:  func(r Record) error { got = append(got, r.Position); return nil },
		Damaged: func(d Damage) error { damages = append(damages, d); return nil },
	}))
	if len(damages) != 1 || !inside(damages, last.position) || len(got) == 0 {
		t.Errorf("%d records, damages %v; the record at %v is gone", len(got), damages, last.position)
	}
}

// What Replay gives in parts is what it gives at once, also around a segment of which
// the beginning is damaged: each record, and of the damage no more than there is.
func TestReplayPartsWithDamage(t *testing.T) {
	disk, options := simfs.NewMem(), smallOptions()
	w := scrubWorld(t, disk, options)
	must(t, disk.FlipBit(path.Join(testDir, w.log.core.live[1].name), 8*segmentHead))
	must(t, w.finish(true))
	log, o, err := openCorrupt(disk, options)
	must(t, err)
	var got []Position
	var damages []Damage
	for i, s := range log.core.live {
		before := Position(0)
		if i+1 < len(log.core.live) {
			before = at(log.core.live[i+1].number, 0)
		}
		must(t, log.Replay(at(s.number, 0), before, Replay{
			Record:  func(r Record) error { got = append(got, r.Position); return nil },
			Damaged: func(d Damage) error { damages = append(damages, d); return nil },
		}))
	}
	for _, p := range got {
		if inside(damages, p) {
			t.Fatalf("the record at %v is there, damages %v", p, damages)
		}
	}
	if len(got) != len(o.got) || len(o.damages) != 1 || len(damages) != 2 || damages[0].From != o.damages[0].From || damages[1].To != o.damages[0].To {
		t.Errorf("%d records and %v, at once %d and %v", len(got), damages, len(o.got), o.damages)
	}
	must(t, log.Close())
}

// Segments may be released, and their files used again, while they are read.
func TestScrubBesideRelease(t *testing.T) {
	options := smallOptions()
	disk := simfs.NewMem()
	w := scrubWorld(t, disk, options)
	r := rand.New(rand.NewPCG(4, 4))
	w.log.Start()
	done := make(chan error)
	go func() {
		for range 300 {
			if found, _ := scrubAll(w.log); len(found) > 0 {
				done <- fmt.Errorf("found %v", found)
				return
			}
		}
		done <- nil
	}()
	for running := true; running; {
		var b Batch
		b.Add(w.owner().handle, 1, bytes.Repeat([]byte("x"), r.IntN(9000)))
		if w.writer.Append(&b) == ErrFull {
			for _, o := range w.owners {
				o.handle.Need(w.log.Committed())
			}
		}
		select {
		case err := <-done:
			must(t, err)
			running = false
		default:
		}
	}
	must(t, w.log.Close())
}
