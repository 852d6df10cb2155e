//go:build unix

package vfs

import (
	"bytes"
	"compress/flate"
	"testing"
)

// sparseFile is a file on a file system whose Allocate reserves nothing.
type sparseFile struct{ *diskFile }

func (f sparseFile) Allocate(off, n int64) error { return f.Truncate(off + n) }

// Reserve occupies space without the help of Allocate, also if the file system compresses.
func TestReserve(t *testing.T) {
	const size = 600<<10 + 5
	d, err := OpenDisk(t.TempDir(), DiskOptions{})
	must(t, err)
	opened, err := d.Open("spare", Create)
	must(t, err)
	defer opened.Close()
	f := sparseFile{opened.(*diskFile)}
	must(t, Reserve(f, size))
	if n, err := f.Allocated(); err != nil || n < size {
		t.Errorf("%d of %d bytes are allocated: %v", n, size, err)
	}
	content, err := ReadFile(d, "spare", size)
	must(t, err)
	var packed bytes.Buffer
	w, err := flate.NewWriter(&packed, flate.BestSpeed)
	must(t, err)
	_, err = w.Write(content)
	must(t, err)
	must(t, w.Close())
	if packed.Len() < size {
		t.Errorf("%d bytes are compressed to %d", size, packed.Len())
	}
}
