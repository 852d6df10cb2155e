package vfs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A refused lock names its holder. Read-only disks share the lock, which NFS requires of files
// that are not open for writing.
func TestLockHolder(t *testing.T) {
	dir := t.TempDir()
	writer, err := OpenDisk(dir, DiskOptions{})
	must(t, err)
	reader, err := OpenDisk(dir, DiskOptions{ReadOnly: true})
	must(t, err)
	refusal := func(d *Disk) (locked *LockError) {
		t.Helper()
		if _, err := d.Lock("lock"); !errors.As(err, &locked) || !errors.Is(err, ErrLocked) {
			t.Fatalf("locked twice: %v", err)
		}
		return locked
	}
	held, err := writer.Lock("lock")
	must(t, err)
	for _, d := range []*Disk{writer, reader} {
		if e := refusal(d); e.Shared || !strings.Contains(e.Error(), fmt.Sprintf("process %d on host ", os.Getpid())) {
			t.Errorf("%+v: %v", *e, e)
		}
	}
	for _, text := range []string{"", "12", "x y\n", "12 a\x1b[2J\n", strings.Repeat("1", 1000)} {
		must(t, os.WriteFile(filepath.Join(dir, "lock"), []byte(text), 0o600))
		if e := refusal(writer); e.Holder != "" {
			t.Errorf("the holder of %q is %q", text, e.Holder)
		}
	}
	must(t, held.Close())
	wantContent(t, writer, "lock", "")

	for range 2 {
		shared, err := reader.Lock("lock")
		must(t, err)
		defer shared.Close()
	}
	if e := refusal(writer); !e.Shared {
		t.Errorf("%+v", *e)
	}
}

// A disk with a lock changes nothing in a directory that has taken the place of its root.
func TestDisplacedRoot(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "root")
	d, err := OpenDisk(dir, DiskOptions{})
	must(t, err)
	lock, err := d.Lock("lock")
	must(t, err)
	if err := d.Verify(); err != nil || d.Displaced(lock, "lock") {
		t.Fatalf("displaced from the start: %v", err)
	}
	must(t, os.RemoveAll(dir))
	must(t, os.Mkdir(dir, 0o700))
	must(t, os.WriteFile(filepath.Join(dir, "lock"), nil, 0o600))
	_, err = d.Open("a", Create)
	for _, err := range []error{err, d.Verify(), d.MkdirAll("b"), d.Remove("lock"), d.Rename("lock", "c")} {
		wantIs(t, err, ErrDisplaced)
	}
	if !d.Displaced(lock, "lock") {
		t.Error("another file counts as the lock")
	}
	must(t, lock.Close())
	must(t, d.MkdirAll("b"))
}
