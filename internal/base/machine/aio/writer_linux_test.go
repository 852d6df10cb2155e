package aio

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"peregrine/internal/base/park"
)

const block = 4096

// open returns a file of eight blocks for direct I/O, a Writer for it, and aligned memory.
func open(t *testing.T, bell *park.Bell) (*os.File, *Writer, []byte) {
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "log"), os.O_CREATE|os.O_RDWR|unix.O_DIRECT, 0o600)
	if err != nil {
		t.Skipf("no direct I/O in the temporary folder: %v", err)
	}
	t.Cleanup(func() { f.Close() })
	w, err := New(f.Fd(), bell)
	if err != nil {
		t.Skipf("no asynchronous writes in the temporary folder: %v", err)
	}
	memory, err := unix.Mmap(-1, 0, block, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err == nil {
		t.Cleanup(func() { unix.Munmap(memory) })
		err = unix.Fallocate(int(f.Fd()), 0, 0, 8*block)
	}
	if err != nil {
		t.Fatal(err)
	}
	return f, w, memory
}

// asPart runs a test with the results of open. The test must not call Fatal, because it changes its goroutine.
func asPart(t *testing.T, test func(*testing.T, *os.File, *Writer, []byte)) {
	park.Enable()
	bell := park.NewBell()
	bell.Run(func() {
		f, w, memory := open(t, bell)
		defer w.Close()
		test(t, f, w, memory)
	})
}

func TestEachWriteIsInTheFileWhenItReturns(t *testing.T) {
	asPart(t, testEachWriteIsInTheFileWhenItReturns)
}

func testEachWriteIsInTheFileWhenItReturns(t *testing.T, f *os.File, w *Writer, memory []byte) {
	size := int(w.context.size)
	for i := range size + 40 {
		if i == size+20 { // after a whole turn of the ring
			w.context.incompatible = 1
		}
		want, off := bytes.Repeat([]byte{byte(i + 1)}, block), int64(i%8*block)
		copy(memory, want)
		if i%2 == 0 {
			w.bell.Ring() // that is not the end of the write
		}
		if done, err := w.WriteSync(f.Fd(), memory, off); !done || err != nil {
			t.Errorf("write %d: %v, %v", i, done, err)
		}
		clear(memory)
		if _, err := f.ReadAt(memory, off); err != nil || !bytes.Equal(memory, want) {
			t.Errorf("write %d reads back as %d…, %v", i, memory[0], err)
		}
	}
	if w.request.writeFlags&unix.RWF_DSYNC == 0 {
		t.Error("the writes are not synced")
	}
}

func TestABadWriteIsNoSuccess(t *testing.T) { asPart(t, testABadWriteIsNoSuccess) }

func testABadWriteIsNoSuccess(t *testing.T, f *os.File, w *Writer, memory []byte) {
	if done, err := w.WriteSync(1<<30, memory, 0); done || err != nil {
		t.Errorf("a refused submission: %v, %v", done, err)
	}
	if done, err := w.WriteSync(f.Fd(), memory[:100], 1); done && err == nil {
		t.Error("an unaligned write succeeds")
	}
	if done, err := w.WriteSync(f.Fd(), memory, 0); !done || err != nil {
		t.Errorf("the next write: %v, %v", done, err)
	}
}

func TestOtherFileSystemsAreRefused(t *testing.T) {
	f, err := os.Open("/proc/self/stat")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := New(f.Fd(), park.NewBell()); err == nil || !strings.Contains(err.Error(), "file system") {
		t.Errorf("the error is %v", err)
	}
}
