package commitlog

import (
	"bytes"
	"path"
	"slices"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// Small sectors shorten the writes, but leave the same file, so every release reads it on every device.
func TestSectorsKeepTheFormat(t *testing.T) {
	f := func(sector int64, want ...int64) []byte {
		t.Helper()
		mem := simfs.NewMem()
		mem.SetSector(sector)
		var got []int64
		log, _, err := Open(simfs.NewFaulty(mem, func(c simfs.Call) simfs.Fault {
			if c.Op == simfs.OpWriteSync && c.Off >= segmentHead {
				got = append(got, c.Len)
			}
			return simfs.Fault{}
		}), testDir, smallOptions(), Replay{})
		must(t, err)
		w := log.NewWriter(nil)
		for _, size := range []int{416, 417, 4001} {
			var b Batch
			b.Add(w.Owner(1), 1, bytes.Repeat([]byte{7}, size))
			must(t, w.Append(&b))
			log.Step()
		}
		must(t, log.Close())
		if !slices.Equal(got, want) {
			t.Errorf("writes of %v bytes, want %v", got, want)
		}
		content, err := vfs.ReadFile(mem, path.Join(testDir, segmentName(1)), 1<<20)
		must(t, err)
		return content
	}
	if !bytes.Equal(f(512, 512, 1024, 4608), f(4096, 4096, 4096, 8192)) {
		t.Error("the files differ")
	}
}
