package aio

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

const block = 4096

// open returns a file of eight blocks for direct I/O, a Writer for it, and aligned memory.
func open(t *testing.T) (*os.File, *Writer, []byte) {
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "log"), os.O_CREATE|os.O_RDWR|unix.O_DIRECT, 0o600)
	if err != nil {
		t.Skipf("no direct I/O in the temporary folder: %v", err)
	}
	t.Cleanup(func() { f.Close() })
	w, err := New(f.Fd())
	if err != nil {
		t.Skipf("no asynchronous writes in the temporary folder: %v", err)
	}
	t.Cleanup(w.Close)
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

func TestEachWriteIsInTheFileWhenItReturns(t *testing.T) {
	f, w, memory := open(t)
	for i := range 20 {
		want, off := bytes.Repeat([]byte{byte(i + 1)}, block), int64(i%8*block)
		copy(memory, want)
		if done, err := w.WriteSync(f.Fd(), memory, off); !done || err != nil {
			t.Fatalf("write %d: %v, %v", i, done, err)
		}
		clear(memory)
		if _, err := f.ReadAt(memory, off); err != nil || !bytes.Equal(memory, want) {
			t.Fatalf("write %d reads back as %d…, %v", i, memory[0], err)
		}
	}
	if w.request.writeFlags&unix.RWF_DSYNC == 0 {
		t.Error("the writes are not synced")
	}
}

func TestABadWriteIsNoSuccess(t *testing.T) {
	f, w, memory := open(t)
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
	if _, err := New(f.Fd()); err == nil {
		t.Error("no error")
	}
}
