package commitlog

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

func stagingOptions() Options {
	o := smallOptions()
	o.SyncInterval, o.StagingBytes = time.Hour, 32<<10
	return o
}

var stagingPath = path.Join(testDir, stagingName)

// TestStagedSurvivesKill ends the process inside every call of the file system. Everything that
// was committed must be there, also if the next opening is followed by a power cut.
func TestStagedSurvivesKill(t *testing.T) {
	seed, mem := seeds.Of(t, 3), simfs.NewMem()
	var w *world
	unwritten := 0
	kill := func(n int64) error {
		after := w.fork(rand.New(rand.NewPCG(seed, uint64(n))))
		if w.log != nil && w.log.core.stopped == nil {
			after.synced = max(after.synced, w.log.Committed())
			if w.log.Committed() > w.log.core.written {
				unwritten++
			}
		}
		if err := after.goOn(mem.Clone(), n%2 == 0, nil); err != nil {
			t.Fatalf("kill at call %d: %v", n, err)
		}
		return nil
	}
	w = newWorld(simfs.NewFaulty(mem, func(c simfs.Call) simfs.Fault {
		return simfs.Fault{Crash: true, After: func() error { return kill(c.Number) }}
	}), stagingOptions(), seed)
	must(t, w.script(1, 400))
	if unwritten < 20 {
		t.Errorf("only %d kills found committed records that no segment had", unwritten)
	}
}

// TestStagingWithPowerCutsAndFaults is the test of crashes and faults for a log with staging.
func TestStagingWithPowerCutsAndFaults(t *testing.T) {
	l := life{seed: seeds.Of(t, 4), options: stagingOptions(), openings: 3, acts: 40}
	for _, survive := range []float64{0.5, 0.9, killed} {
		must(t, l.crashes(survive))
	}
	total, err := l.calls()
	must(t, err)
	for n := int64(1); n <= total; n++ {
		fault := []simfs.Fault{{Err: syscall.EIO}, {Err: syscall.ENOSPC, Short: 100}}[n/2%2]
		if err := l.fault(n, fault); err != nil {
			t.Fatalf("fault %+v at call %d: %v", fault, n, err)
		}
	}
}

// stagedWorld opens a log with staging.
func stagedWorld(t *testing.T, fsys vfs.FS, options Options) *world {
	t.Helper()
	w := newWorld(fsys, options, 1)
	must(t, w.open())
	return w
}

// put appends one record and reports whether it is committed.
func (w *world) put(t *testing.T, data []byte, directs ...Direct) bool {
	t.Helper()
	o := w.owner()
	var b Batch
	b.Add(o.handle, 1, data)
	for _, d := range directs {
		b.AddDirect(d, 1)
	}
	if ok, err := w.submit(&b, []*modelRecord{{owner: o.id, kind: 1, data: data}}); !ok {
		t.Fatalf("refused: %v", err)
	}
	return w.log.Committed() >= b.End()
}

// TestStagedRecordsShareWrites: a writer that waits for each record causes neither a write nor
// a block for each.
func TestStagedRecordsShareWrites(t *testing.T) {
	w := stagedWorld(t, simfs.NewMem(), stagingOptions())
	const records, size = 1000, 96
	for i := range records {
		if !w.put(t, make([]byte, size)) {
			t.Fatalf("record %d is not committed", i)
		}
		for w.log.Step() || w.log.Prepare() {
		}
	}
	if s := w.log.Stats(); s.Batches > records/20 || s.Bytes > uint64(3*records*recordSize(size)) {
		t.Errorf("%d batches with %d bytes", s.Batches, s.Bytes)
	}
	w.put(t, nil)
	if after := w.log.TickAfter(); after != time.Hour {
		t.Errorf("the next tick is after %v", after)
	}
	for w.log.Tick(); w.log.Step(); {
	}
	if w.log.Synced() != w.log.Committed() {
		t.Errorf("synced %v after the interval, committed %v", w.log.Synced(), w.log.Committed())
	}
	must(t, w.finish(true))
	if _, err := w.fs.Stat(stagingPath); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the staging file after a clean end: %v", err)
	}
}

// during is a Direct that runs a function while the log writes its batch.
type during func()

func (d during) Write() error { d(); return nil }
func (during) Sync() error    { return nil }

// TestStagedWaitsForEarlierRecords: a record is not committed before a Direct that precedes it
// is on disk (I1, I7).
func TestStagedWaitsForEarlierRecords(t *testing.T) {
	w := stagedWorld(t, simfs.NewMem(), stagingOptions())
	direct := during(func() {
		if w.put(t, []byte("during the write")) {
			t.Error("committed before the batch in flight")
		}
	})
	if w.put(t, []byte("reference"), direct) || w.put(t, []byte("behind it")) {
		t.Error("committed before the Direct")
	}
	must(t, w.step())
	if c := w.log.core; c.committed != c.end || c.written == c.end {
		t.Errorf("committed %v, written %v, end %v", c.committed, c.written, c.end)
	}
}

// TestStagedSurvivesFailedWrite: committed records are there after the write of their batch has
// failed at any point, with or without staging in the next opening.
func TestStagedSurvivesFailedWrite(t *testing.T) {
	for _, short := range []int64{0, vfs.BlockSize} {
		mem, broken := simfs.NewMem(), false
		w := stagedWorld(t, simfs.NewFaulty(mem, func(c simfs.Call) simfs.Fault {
			if broken && c.Op == simfs.OpWrite {
				return simfs.Fault{Err: syscall.EIO, Short: short}
			}
			return simfs.Fault{}
		}), stagingOptions())
		for i := range 60 {
			w.put(t, fmt.Appendf(nil, "%100d", i))
		}
		broken, w.synced = true, w.log.Committed()
		w.log.Step()
		if err := w.log.Close(); !errors.Is(err, ErrStopped) {
			t.Fatal(err)
		}
		w.fs, w.options = mem, smallOptions()
		must(t, w.open())
		if w.report.Records != 60 || w.report.Torn {
			t.Errorf("%d bytes were written: %+v", short, w.report)
		}
	}
}

// TestStagingFileOfAnotherTime: a power cut may leave any earlier content of the staging file, or
// a damaged one. Neither changes what was synced.
func TestStagingFileOfAnotherTime(t *testing.T) {
	mem, random := simfs.NewMem(), rand.New(rand.NewPCG(seeds.Of(t, 5), 0))
	w := stagedWorld(t, mem, stagingOptions())
	var contents [][]byte
	for i := range 40 {
		w.put(t, fmt.Appendf(nil, "%300d", i))
		content, err := vfs.ReadFile(mem, stagingPath, stagingMax)
		must(t, err)
		damaged := bytes.Clone(content)
		damaged[random.IntN(600)] ^= 1 << random.IntN(8)
		contents = append(contents, content, damaged, content[:random.IntN(len(content))])
		must(t, w.step())
	}
	w.log.Sync()
	must(t, w.step())
	for i, content := range contents {
		disk := mem.Clone()
		must(t, vfs.WriteFile(disk, stagingPath, content))
		if err := w.fork(random).goOn(disk, true, nil); err != nil {
			t.Fatalf("content %d: %v", i, err)
		}
	}
}

// TestStagingUnreadable: Open does not go on without the staged records, unless it is told to.
func TestStagingUnreadable(t *testing.T) {
	mem := simfs.NewMem()
	w := stagedWorld(t, mem, stagingOptions())
	w.put(t, []byte("staged"))
	w.fs = simfs.NewFaulty(mem.Clone(), func(c simfs.Call) simfs.Fault {
		if c.Op == simfs.OpRead && c.Name == stagingPath {
			return simfs.Fault{Err: syscall.EIO}
		}
		return simfs.Fault{}
	})
	if err := w.open(); !errors.Is(err, syscall.EIO) {
		t.Errorf("Open: %v", err)
	}
	w.options.IsolateUnreadable = true
	must(t, w.open())
}

// FuzzStaging opens a log whose staging file is changed and cut. The log must have its synced
// records, and a beginning of the others.
func FuzzStaging(f *testing.F) {
	for _, off := range []uint16{0, 4, slotHead + 8, slotHead + batchHead, 300, 16 << 10, 16<<10 + slotHead + batchHead} {
		f.Add([]byte{0xff, 0xff, 0xff, 0x7f}, off, uint16(0))
		f.Add([]byte{1}, off, off)
	}
	f.Fuzz(func(t *testing.T, patch []byte, off, cut uint16) {
		mem := simfs.NewMem()
		w := stagedWorld(t, mem, stagingOptions())
		for i := range 12 {
			w.put(t, fmt.Appendf(nil, "%50d", i))
			if i == 3 {
				w.log.Sync()
				must(t, w.step())
			} else if i == 7 { // the batch is closed, but the process ends before its write
				w.log.Sync()
				w.log.core.next()
			}
		}
		disk := mem.Clone()
		must(t, disk.Corrupt(stagingPath, func(b []byte) []byte {
			copy(b[int(off)%len(b):], patch)
			return b[:len(b)-int(cut)%len(b)]
		}))
		must(t, w.goOn(disk, true, nil))
	})
}

// TestForgetCoversStaging: the disk has no copy of a record in the staging file after a Forget (I8).
func TestForgetCoversStaging(t *testing.T) {
	mem, secret := simfs.NewMem(), []byte("a secret that must go")
	w := stagedWorld(t, mem, stagingOptions())
	w.put(t, secret)
	must(t, w.log.files.staging.file.Sync()) // as the system does after some time
	must(t, mem.SyncDir(testDir))
	w.log.Forget()
	for range 100 {
		w.log.Sync()
		w.log.Step()
		w.log.Prepare()
		for _, o := range w.owners {
			o.handle.Need(w.log.Synced())
		}
	}
	content, err := vfs.ReadFile(mem.Crash(w.random, simfs.CrashOptions{}), stagingPath, stagingMax)
	must(t, err)
	if w.log.Forgetting() || bytes.Contains(content, secret) {
		t.Errorf("still forgetting: %v; the record is in the file: %v", w.log.Forgetting(), bytes.Contains(content, secret))
	}
}

// AddDirect adds a Direct. n is the number of bytes that it writes.
func (b *Batch) AddDirect(d Direct, n int) { b.AddDirectOf(0, d, n) }
