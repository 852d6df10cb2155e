package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// A disk opened to read changes nothing and makes nothing.
func TestReadOnly(t *testing.T) {
	dir := t.TempDir()
	if _, err := OpenDisk(filepath.Join(dir, "none"), DiskOptions{ReadOnly: true}); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("opened what is not there: %v", err)
	}
	writer, err := OpenDisk(dir, DiskOptions{})
	must(t, err)
	must(t, writer.MkdirAll("sub"))
	must(t, WriteFile(writer, "a", []byte("content")))
	if _, err := OpenDisk(filepath.Join(dir, "a"), DiskOptions{ReadOnly: true}); !errors.Is(err, syscall.ENOTDIR) {
		t.Fatalf("opened a file as a disk: %v", err)
	}
	d, err := OpenDisk(dir, DiskOptions{ReadOnly: true})
	must(t, err)
	for _, flag := range []Flag{Write, Create, Create | Exclusive, Write | Direct} {
		_, err := d.Open("a", flag)
		wantIs(t, err, ErrReadOnly)
	}
	wantIs(t, d.Remove("a"), ErrReadOnly)
	wantIs(t, d.Rename("a", "b"), ErrReadOnly)
	wantIs(t, d.MkdirAll("sub"), ErrReadOnly)
	wantContent(t, d, "a", "content")
	_, err = d.Lock("LOCK")
	wantIs(t, err, fs.ErrNotExist)
	held, err := writer.Lock("LOCK")
	must(t, err)
	_, err = d.Lock("LOCK")
	wantIs(t, err, ErrLocked)
	must(t, held.Close())
	mine, err := d.Lock("LOCK")
	must(t, err)
	_, err = writer.Lock("LOCK")
	wantIs(t, err, ErrLocked)
	must(t, mine.Close())
	entries, err := os.ReadDir(dir)
	must(t, err)
	if len(entries) != 3 {
		t.Errorf("entries %v", entries)
	}
}

func TestGuard(t *testing.T) {
	d, err := OpenDisk(t.TempDir(), DiskOptions{})
	must(t, err)
	f := create(t, d, "a", strings.Repeat("x", 3*BlockSize))
	m, err := f.Map(3 * BlockSize)
	must(t, err)
	defer m.Close()
	must(t, f.Truncate(100))
	sum := 0
	wantIs(t, m.Read(make([]byte, 1), 2*BlockSize), ErrFault)
	err = guard(func() {
		for _, c := range m.(*diskMapping).b {
			sum += int(c)
		}
	})
	wantIs(t, err, ErrFault)
	must(t, m.Read(make([]byte, 1), 0))
	func() {
		defer func() {
			if r := recover(); r != "other" {
				t.Fatalf("recovered %v", r)
			}
		}()
		guard(func() { panic("other") })
	}()
	err = nil
	func() {
		defer func() { err, _ = recover().(error) }()
		guard(func() { _ = make([]int, 1)[sum] })
	}()
	if err == nil || errors.Is(err, ErrFault) {
		t.Fatalf("an index out of range became %v", err)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantIs(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("error %v, want %v", err, want)
	}
}

func create(t *testing.T, fsys FS, name string, content string) File {
	t.Helper()
	f, err := fsys.Open(name, Create|Exclusive)
	must(t, err)
	t.Cleanup(func() { f.Close() })
	if content != "" {
		n, err := f.WriteAt([]byte(content), 0)
		must(t, err)
		if n != len(content) {
			t.Fatalf("wrote %d of %d", n, len(content))
		}
	}
	return f
}

func wantContent(t *testing.T, fsys FS, name, want string) {
	t.Helper()
	got, err := ReadFile(fsys, name, 1<<20)
	must(t, err)
	if string(got) != want {
		t.Fatalf("%s holds %q, want %q", name, got, want)
	}
}
