package vfs

import (
	"strings"
	"syscall"
	"testing"
)

func TestWriteTwiceOnAFullDisk(t *testing.T) {
	names := [2]string{"a", "b"}
	check := func(a, b, data string, written bool) {
		t.Helper()
		mem := NewMem()
		for i, old := range []string{a, b} {
			if err := WriteFile(mem, names[i], []byte(old)); err != nil {
				t.Fatal(err)
			}
		}
		full := NewFaulty(mem, func(c Call) Fault {
			if c.Op == OpWrite && strings.HasSuffix(c.Name, freshSuffix) {
				return Fault{Err: syscall.ENOSPC}
			}
			return Fault{}
		})
		if err := WriteTwice(full, names, []byte(data), false); (written && err != nil) || (!written && !NoRoom(err)) {
			t.Errorf("error %v", err)
		}
		if written {
			a, b = data, data
		}
		for i, want := range []string{a, b} {
			if got, err := ReadFile(mem, names[i], 1<<20); err != nil || string(got) != want {
				t.Errorf("%s has %.20q, %v", names[i], got, err)
			}
		}
		if files, _ := mem.List("."); len(files) != 2 {
			t.Errorf("files %v", files)
		}
	}
	check("old", "old", "longer", true)
	check("old", "torn", "new", false) // one of them may be the only valid copy
	check("old", "old", strings.Repeat("x", BlockSize+1), false)
}
