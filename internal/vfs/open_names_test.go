package vfs

import (
	"errors"
	"io/fs"
	"testing"
)

// Windows refuses each of these changes by itself.
func TestDiskChangesNamesOfOpenFiles(t *testing.T) {
	d, err := OpenDisk(t.TempDir(), DiskOptions{})
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(err)
	create := func(name, text string) File {
		t.Helper()
		f, err := d.Open(name, Create|Exclusive)
		check(err)
		t.Cleanup(func() { check(f.Close()) })
		check(f.WriteSync([]byte(text), 0))
		return f
	}
	has := func(f File, want string) {
		t.Helper()
		got := make([]byte, len(want))
		if _, err := f.ReadAt(got, 0); err != nil || string(got) != want {
			t.Errorf("%s has %q, %v; want %q", f.Name(), got, err, want)
		}
	}
	named := func(name, want string) {
		t.Helper()
		if got, err := ReadFile(d, name, 100); err != nil || string(got) != want {
			t.Errorf("the name %s leads to %q, %v; want %q", name, got, err, want)
		}
	}
	check(d.MkdirAll("a/b"))

	removed := create("a/b/f", "one")
	check(d.Remove("a/b/f"))
	replaced := create("a/b/f", "two")
	moved := create("a/b/g", "three")
	check(d.Rename("a/b/g", "a/b/f"))
	named("a/b/f", "three")

	lock, err := d.Lock("a/lock")
	check(err)
	check(d.Rename("a", "c"))
	check(moved.WriteSync([]byte("four!"), 0))
	named("c/b/f", "four!")
	if _, err := d.Lock("c/lock"); !errors.Is(err, ErrLocked) {
		t.Errorf("the lock after the rename: %v", err)
	}
	check(lock.Close())
	if err := d.Rename("c/b/f", "absent/f"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a rename into a missing directory: %v", err)
	}

	check(RemoveAll(d, "c"))
	if left, err := d.List("."); err != nil || len(left) > 0 {
		t.Errorf("the root has %v, %v", left, err)
	}
	has(removed, "one")
	has(replaced, "two")
	has(moved, "four!")
}

// The test leaves room for one block, because the real limit of 64 bits is out of reach.
func TestMappingsHaveALimit(t *testing.T) {
	d, err := OpenDisk(t.TempDir(), DiskOptions{})
	if err == nil {
		err = WriteFile(d, "f", make([]byte, BlockSize))
	}
	if err != nil {
		t.Fatal(err)
	}
	f, err := d.Open("f", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	taken := max(mappedMax-BlockSize-mappedBytes.Load(), 0)
	mappedBytes.Add(taken)
	defer mappedBytes.Add(-taken)
	for range 2 {
		first, err := f.Map(BlockSize)
		if (err == nil) != (mappedMax > 0) {
			t.Fatalf("the first mapping: %v", err)
		}
		if _, err := f.Map(BlockSize); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("the second mapping: %v", err)
		}
		if first != nil {
			first.Close()
		}
	}
}
