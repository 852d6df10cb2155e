package vfs_test

import (
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

func TestWriteTwiceOnAFullDisk(t *testing.T) {
	names := [2]string{"a", "b"}
	check := func(a, b, data string, written bool) {
		t.Helper()
		mem := simfs.NewMem()
		for i, old := range []string{a, b} {
			if err := vfs.WriteFile(mem, names[i], []byte(old)); err != nil {
				t.Fatal(err)
			}
		}
		full := simfs.NewFaulty(mem, func(c simfs.Call) simfs.Fault {
			if c.Op == simfs.OpWrite && strings.HasSuffix(c.Name, vfs.Unfinished("")) {
				return simfs.Fault{Err: syscall.ENOSPC}
			}
			return simfs.Fault{}
		})
		if err := vfs.WriteTwice(full, names, []byte(data), false); (written && err != nil) || (!written && !vfs.NoRoom(err)) {
			t.Errorf("error %v", err)
		}
		if written {
			a, b = data, data
		}
		for i, want := range []string{a, b} {
			if got, err := vfs.ReadFile(mem, names[i], 1<<20); err != nil || string(got) != want {
				t.Errorf("%s has %.20q, %v", names[i], got, err)
			}
		}
		if files, _ := mem.List("."); len(files) != 2 {
			t.Errorf("files %v", files)
		}
	}
	check("old", "old", "longer", true)
	check("old", "torn", "new", false) // one of them may be the only valid copy
	check("old", "old", strings.Repeat("x", vfs.BlockSize+1), false)
}

// A copy in a new folder survives a power cut whole, whatever its length is.
func TestCopyFile(t *testing.T) {
	for _, size := range []int{0, vfs.BlockSize, 1 << 20, 1<<20 + vfs.BlockSize} {
		m, content := simfs.NewMem(), strings.Repeat("0123456789abcdef", size/16)
		must(t, vfs.WriteFile(m, "from", []byte(content)))
		from, err := m.Open("from", vfs.Direct)
		must(t, err)
		must(t, m.Remove("from"))
		must(t, vfs.MakeDirs(m, "a/b"))
		must(t, vfs.CopyFile(m, "a/b/to", from))
		got, err := vfs.ReadFile(m.Crash(rand.New(rand.NewPCG(1, 1)), simfs.CrashOptions{}), "a/b/to", 2<<20)
		if err != nil || string(got) != content {
			t.Errorf("%d of %d bytes: %v", len(got), size, err)
		}
	}
}
