package vfs

import (
	"bytes"
	"runtime"
	"testing"
	"unsafe"
)

// Buffers are of the length asked for and can be written whole; those for transfers are
// aligned.
func TestBuffers(t *testing.T) {
	for _, n := range []int{0, 1, BlockSize, 100_000, 1<<20 + 1} {
		for name, make := range map[string]func(int) []byte{"clear": Buffer, "dirty": DirtyBuffer} {
			b := make(n)
			if len(b) != n || cap(b) != n || name == "clear" && uintptr(unsafe.Pointer(unsafe.SliceData(b)))%BlockSize != 0 {
				t.Fatalf("%s: %d bytes of %d at %p", name, len(b), n, unsafe.SliceData(b))
			}
			for i := range b {
				b[i] = 0xff
			}
		}
	}
}

// Pages are aligned, large enough and what is written to the disk.
func TestPages(t *testing.T) {
	disk, err := OpenDisk(t.TempDir(), DiskOptions{})
	must(t, err)
	f, err := disk.Open("f", Create|Direct)
	must(t, err)
	defer f.Close()
	for _, n := range []int{1, 100, pagesMin - 1, pagesMin, 1 << 20, hugePage, hugePage + 1} {
		p := NewPages(n)
		b := p.Bytes()
		if len(b) < n {
			t.Fatalf("%d of %d bytes", len(b), n)
		}
		b = b[:AlignDown(int64(len(b)))]
		for i := range b {
			b[i] = byte(i / 7)
		}
		runtime.GC()
		_, err := f.WriteAt(b, 0)
		must(t, err)
		got := Buffer(len(b))
		_, err = f.ReadAt(got, 0)
		must(t, err)
		if !bytes.Equal(b, got) {
			t.Fatalf("%d bytes: others came back", n)
		}
		runtime.KeepAlive(p)
	}
}
