package bootstrap

import (
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// A disk without a free byte counts starts all the same. The valid copy is intact until the other one is valid.
func TestStartOnAFullDisk(t *testing.T) {
	for _, damaged := range fileNames {
		mem := simfs.NewMem()
		if _, err := Open(mem, true, rand.Uint64); err != nil {
			t.Fatal(err)
		}
		if err := vfs.WriteFile(mem, damaged, []byte("torn")); err != nil {
			t.Fatal(err)
		}
		var overwritten []string
		full := simfs.NewFaulty(mem, func(c simfs.Call) simfs.Fault {
			if c.Op == simfs.OpWrite && strings.HasSuffix(c.Name, vfs.Unfinished("")) {
				return simfs.Fault{Err: syscall.ENOSPC}
			}
			if c.Op == simfs.OpWrite {
				overwritten = append(overwritten, c.Name)
			}
			return simfs.Fault{}
		})
		if _, err := Open(full, false, rand.Uint64); err != nil {
			t.Fatal(err)
		}
		id, err := Read(mem)
		files, _ := mem.List(".")
		if err != nil || id.Start != 2 || len(overwritten) != 2 || overwritten[0] != damaged || len(files) != 2 {
			t.Errorf("with damage in %s: start %d, %v, overwritten %v, files %v", damaged, id.Start, err, overwritten, files)
		}
	}
}
