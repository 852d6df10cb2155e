//go:build unix

package vfs

import (
	"bytes"
	"errors"
	"testing"
)

// TestShared writes through a mapping of a real file.
func TestShared(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const size = 4 * BlockSize
	disk, err := OpenDisk(t.TempDir(), DiskOptions{})
	check(err)
	f, err := disk.Open("f", Create)
	check(err)
	defer f.Close()
	_, err = f.WriteAt(make([]byte, size), 0)
	check(err)
	s, err := Share(f, size)
	check(err)
	defer s.Close()
	holds := func(text []byte) bool {
		content, err := ReadFile(disk, "f", size)
		check(err)
		return bytes.Contains(content, text)
	}
	text := []byte("across two pages")
	put := func() {
		t.Helper()
		for tries := 0; !s.Put(text, BlockSize-4); tries++ { // the system may write the pages back at any time
			check(s.Reset(0, 0, size))
			if tries == 100 {
				t.Fatal("the pages are never ready")
			}
		}
	}
	put()
	if !holds(text) {
		t.Error("the file lacks the bytes")
	}
	check(s.Reset(0, 2*BlockSize, size))
	if holds(text[:4]) || holds(text[4:]) {
		t.Error("the file has the bytes after Reset")
	}
	check(s.Sync())
	if !s.MayWait() && s.Put(text, 0) {
		t.Error("Put writes to a page that was written back")
	}
	put()
	check(f.Truncate(0))
	if err := s.Reset(0, 0, size); !s.MayWait() && (s.Put(text, 0) || !errors.Is(err, ErrFault)) {
		t.Errorf("after the file was cut: %v", err)
	}
}
