package commitlog

import (
	"bytes"
	"syscall"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// While large batches are written, segments are not filled with zeros beforehand. Under a light load,
// the log moves to one that is.
func TestPrewriteAfterFlood(t *testing.T) {
	log, _, err := Open(simfs.NewMem(), "log", Options{SegmentBytesMin: 1 << 20, SegmentBytesMax: 1 << 20}, Replay{})
	must(t, err)
	w := log.NewWriter(nil)
	o := w.Owner(1)
	write := func(size int) {
		var b Batch
		b.Add(o, 1, make([]byte, size))
		must(t, w.Append(&b))
		for log.Step() || log.Prepare() {
		}
	}
	write(100)
	if log.core.active().raw {
		t.Error("the first segment is not prewritten")
	}
	for range 50 {
		write(largeBatch)
	}
	if !log.core.active().raw {
		t.Error("a segment was prewritten during a flood")
	}
	for range floodEnds {
		write(100)
		o.Need(log.Committed())
	}
	if log.core.active().raw {
		t.Error("small batches go to a segment that is not prewritten")
	}
	must(t, log.Close())
}

// A batch that needs a large segment gets it, although the log is told to shrink again and again.
func TestLargeBatchEndsARest(t *testing.T) {
	const small = 128 << 10
	log, _, err := Open(simfs.NewMem(), "log", Options{SegmentBytesMin: small, SegmentBytesMax: small}, Replay{})
	must(t, err)
	w := log.NewWriter(nil)
	o := w.Owner(1)
	write := func(size int) {
		t.Helper()
		var b Batch
		b.Add(o, 1, make([]byte, size))
		for tries := 0; w.Append(&b) != nil; tries++ {
			if tries == 10 {
				t.Fatalf("a batch of %d bytes finds no segment", size)
			}
			log.Rest()
			for log.Step() || log.Prepare() {
			}
		}
		for log.Step() || log.Prepare() {
		}
	}
	for range 8 {
		write(small / 2)
	}
	log.Rest()
	write(small + small/4)
	must(t, log.Close())
}

func TestBatchThatGrowsWhileItWaitsGetsASegment(t *testing.T) {
	const small = 128 << 10
	log, _, err := Open(simfs.NewMem(), "log", Options{SegmentBytesMin: small, SegmentBytesMax: small}, Replay{})
	must(t, err)
	w := log.NewWriter(nil)
	o := w.Owner(1)
	var b Batch
	b.Add(o, 1, make([]byte, 2*small))
	for tries := 0; w.Append(&b) != nil; tries++ {
		if tries == 10 {
			t.Fatal("each new segment is too small for the batch")
		}
		for log.Step() || log.Prepare() {
		}
		b.Add(o, 1, make([]byte, vfs.BlockSize))
	}
	for log.Step() || log.Prepare() {
	}
	must(t, log.Close())
}

func TestSegmentForAWaitingBatchIsProgress(t *testing.T) {
	const small = 128 << 10
	log, _, err := Open(simfs.NewMem(), "log", Options{SegmentBytesMin: small, SegmentBytesMax: small}, Replay{})
	must(t, err)
	w := log.NewWriter(nil)
	var b Batch
	b.Add(w.Owner(1), 1, make([]byte, 2*small))
	if w.Append(&b) == nil {
		t.Fatal("the batch did not wait for a segment")
	}
	progress, synced := log.Progress(), log.Synced()
	for log.Prepare() {
	}
	if log.Progress() <= progress || log.Synced() != synced {
		t.Errorf("progress went from %d to %d, and the synced end from %v to %v", progress, log.Progress(), synced, log.Synced())
	}
	must(t, log.Close())
}

// steady is a log with the default sizes under a light load. It counts what the log writes.
type steady struct {
	silent
	t      *testing.T
	log    *Log
	writer *Writer
	owners []*Owner
	serial int

	delay int              // number of batches that a checkpoint takes
	due   map[int][]*Owner // checkpoints by the batch at which they end
	asks  int

	preparing bool
	zeros     int64
	inZeros   func() error // runs before each write of zeros
}

func newSteady(t *testing.T, owners int, options Options) *steady {
	s := &steady{t: t, due: map[int][]*Owner{}, inZeros: func() error { return nil }}
	disk := simfs.NewFaulty(simfs.NewMem(), func(c simfs.Call) simfs.Fault {
		if !s.preparing || c.Op != simfs.OpWrite || c.Off < segmentHead {
			return simfs.Fault{}
		}
		s.zeros += c.Len
		return simfs.Fault{Err: s.inZeros()}
	})
	var err error
	s.log, _, err = Open(disk, testDir, options, Replay{})
	must(t, err)
	t.Cleanup(func() { must(t, s.log.Close()) })
	s.writer = s.log.NewWriter(s)
	for i := range owners {
		s.owners = append(s.owners, s.writer.Owner(OwnerID(1+i)))
	}
	return s
}

// Checkpoint implements Events.
func (s *steady) Checkpoint(o *Owner, _ Position) {
	s.asks++
	s.due[s.serial+s.delay] = append(s.due[s.serial+s.delay], o)
}

// write appends batches of one block until they fill n bytes. It returns the most zeros and the most
// requests for checkpoints that one batch has caused.
func (s *steady) write(n int) (zeros int64, asks int) {
	for range n / vfs.BlockSize {
		zerosBefore, asksBefore := s.zeros, s.asks
		s.serial++
		var b Batch
		b.Add(s.owners[s.serial%len(s.owners)], 1, []byte("light"))
		must(s.t, s.writer.Append(&b))
		for s.log.Step() {
		}
		for _, o := range s.due[s.serial] {
			o.Need(s.log.Committed())
		}
		for s.preparing = true; s.preparing; {
			s.preparing = s.log.Prepare()
		}
		zeros, asks = max(zeros, s.zeros-zerosBefore), max(asks, s.asks-asksBefore)
	}
	return zeros, asks
}

func TestZerosKeepStepWithBatches(t *testing.T) {
	s := newSteady(t, 100, Options{})
	for written := int64(1 << 20); written <= 24<<20; written += 1 << 20 {
		most, _ := s.write(1 << 20)
		if most > pieceMax || s.zeros > written+1<<20 {
			t.Fatalf("after %d bytes: %d zeros, %d at once", written, s.zeros, most)
		}
		if active := s.log.core.active(); active.filled != active.size {
			t.Fatalf("segment %d is active with %d of %d bytes filled", active.number, active.filled, active.size)
		}
	}
}

// I9: an Append that needs the ready segment waits for the piece that is being written.
func TestZerosNeverMeetRecords(t *testing.T) {
	s := newSteady(t, 1, Options{})
	var b Batch
	b.Add(s.owners[0], 1, bytes.Repeat([]byte{1}, 3<<20))
	var during error
	s.inZeros = func() error {
		during = s.writer.Append(&b)
		return nil
	}
	s.write(2 << 20)
	if during != ErrFull {
		t.Fatalf("Append during a piece: %v", during)
	}
	must(t, s.writer.Append(&b))
	for s.log.Step() || s.log.Prepare() {
	}
	_, _, err := s.log.NewReader().Read(b.Position(0))
	must(t, err)
}

func TestZerosWithoutSpace(t *testing.T) {
	s := newSteady(t, 1, Options{})
	s.inZeros = func() error { return syscall.ENOSPC }
	s.write(5 << 20)
	if s.zeros != pieceMax {
		t.Errorf("tried %d bytes of zeros, want one piece", s.zeros)
	}
}
