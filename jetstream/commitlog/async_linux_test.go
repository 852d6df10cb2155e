package commitlog

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"peregrine/internal/base/machine/aio"
	"peregrine/internal/base/park"
	"peregrine/internal/vfs"
)

const parkingVariable = "COMMITLOG_PARKING"

// withParking runs a test in a process of its own, because park.Enable cannot be undone.
func withParking(t *testing.T, test func()) {
	if os.Getenv(parkingVariable) != "" {
		park.Enable()
		test()
		return
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.timeout=5m", "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), parkingVariable+"=1")
	switch out, err := child.CombinedOutput(); {
	case err == nil && bytes.Contains(out, []byte("--- SKIP")):
		t.Skipf("%s", out)
	case err != nil || !bytes.Contains(out, []byte("--- PASS")):
		t.Errorf("%v\n%s", err, out)
	}
}

// watchedLog is a running log on a real disk. It sees which records a thread writes, and can divert submitted writes.
type watchedLog struct {
	vfs.FS
	t       *testing.T
	dir     string
	log     *Log
	signal  *signal
	writer  *Writer
	owner   *Owner
	records uint64

	mu       sync.Mutex // guards the rest
	marker   []byte     // of the newest record
	blocked  bool       // a thread has written that record
	diverted uintptr    // if not 0, submitted writes go to this descriptor
	asked    bool       // the log has got that descriptor
}

type watchedFile struct {
	vfs.File
	watcher *watchedLog
}

func (w *watchedLog) Open(name string, flag vfs.Flag) (vfs.File, error) {
	f, err := w.FS.Open(name, flag)
	if err != nil {
		return nil, err
	}
	return watchedFile{f, w}, nil
}

func (f watchedFile) Fd() uintptr {
	w := f.watcher
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.diverted != 0 {
		w.asked = true
		return w.diverted
	}
	return f.File.(descriptor).Fd()
}

func (f watchedFile) WriteSync(p []byte, off int64) error {
	w := f.watcher
	w.mu.Lock()
	w.blocked = w.blocked || bytes.Contains(p, w.marker)
	w.mu.Unlock()
	return f.File.WriteSync(p, off)
}

func startWatched(t *testing.T) *watchedLog {
	w := &watchedLog{t: t, dir: t.TempDir(), signal: newSignal()}
	disk, err := vfs.OpenDisk(w.dir, vfs.DiskOptions{})
	must(t, err)
	w.FS = disk
	w.log, _, err = Open(w, "log", Options{SegmentBytesMin: 256 << 10, SegmentBytesMax: 1 << 20, PressureBytes: 2 << 20}, Replay{})
	must(t, err)
	w.log.Start()
	t.Cleanup(func() { w.log.Close() })
	if err := w.log.Blocking(); err != nil {
		if file := w.log.files.metaFile; file.Direct() && aio.Check(file.(descriptor).Fd()) == nil && !errors.As(err, new(*os.SyscallError)) {
			t.Fatalf("the machine has asynchronous writes, but the log does not use them: %v", err)
		}
		t.Skipf("no asynchronous writes in the temporary folder: %v", err)
	}
	w.writer = w.log.NewWriter(w.signal)
	w.owner = w.writer.Owner(1)
	return w
}

func (w *watchedLog) divert(fd uintptr) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.diverted = fd
}

// write appends a record, and waits until that is committed or the log has stopped.
func (w *watchedLog) write(padding int) (blocked bool, err error) {
	w.records++
	marker := fmt.Appendf(little.AppendUint64(nil, w.records), "record %d.", w.records)
	w.mu.Lock()
	w.marker, w.blocked = marker, false
	w.mu.Unlock()
	var b Batch
	b.Add(w.owner, 1, append(marker, make([]byte, padding)...))
	if err := w.writer.Append(&b); err != nil {
		return false, err
	}
	s := w.signal
	s.mu.Lock()
	for s.committed < b.End() && s.err == nil {
		s.cond.Wait()
	}
	if s.committed < b.End() {
		err = s.err
	}
	s.mu.Unlock()
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.blocked, err
}

// writeUntil writes small records until done accepts the result of one. A log submits only under a light load, and
// the start of the process may count as a heavy one.
func (w *watchedLog) writeUntil(what string, done func(blocked bool, err error) bool) {
	w.t.Helper()
	for range 500 {
		if done(w.write(0)) {
			return
		}
		time.Sleep(10 * time.Millisecond) // keeps the load light
	}
	w.t.Fatalf("no write was %s", what)
}

// wantAllRecords closes the log and reads it.
func (w *watchedLog) wantAllRecords() {
	w.t.Helper()
	must(w.t, w.log.Close())
	if last := replayNumbers(w.t, w.dir); last != w.records {
		w.t.Errorf("the log has %d of %d records", last, w.records)
	}
}

func TestOnlySmallBatchesAreSubmitted(t *testing.T) {
	withParking(t, func() {
		w := startWatched(t)
		w.writeUntil("submitted", func(blocked bool, err error) bool {
			must(t, err)
			return !blocked
		})
		if blocked, err := w.write(largeBatch); !blocked || err != nil {
			t.Errorf("a large batch: blocked %v, %v", blocked, err)
		}
		w.wantAllRecords()
	})
}

func TestThreadWritesWhatTheKernelDoesNotAccept(t *testing.T) {
	withParking(t, func() {
		w := startWatched(t)
		w.divert(1 << 30)
		w.writeUntil("offered to the kernel", func(blocked bool, err error) bool {
			if !blocked || err != nil {
				t.Fatalf("blocked %v, %v", blocked, err)
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.asked
		})
		w.wantAllRecords()
	})
}

// The failure may be that of the sync, after which a second write would prove nothing.
func TestFailedSubmittedWriteStopsTheLog(t *testing.T) {
	withParking(t, func() {
		w := startWatched(t)
		// The kernel accepts a write to a pipe that has no reader, and ends it with an error.
		reader, broken, err := os.Pipe()
		must(t, err)
		defer broken.Close()
		must(t, reader.Close())
		w.divert(broken.Fd())
		w.writeUntil("failed", func(blocked bool, err error) bool {
			if blocked != (err == nil) {
				t.Fatalf("blocked %v, %v", blocked, err)
			}
			return err != nil
		})
		if err := w.log.Close(); !errors.Is(err, syscall.EPIPE) {
			t.Errorf("Close: got %v, want the error of the write", err)
		}
	})
}
