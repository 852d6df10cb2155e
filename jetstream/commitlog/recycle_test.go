package commitlog

import (
	"fmt"
	"path"
	"testing"

	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
)

// checkFileSizes returns an error if a segment in use is shorter than its header says. Recovery can take that for damage.
func (w *world) checkFileSizes() error {
	for _, s := range w.log.core.live {
		size, err := s.file.Size()
		if err != nil {
			return err
		}
		if size < s.size {
			return fmt.Errorf("%s has %d of its %d bytes", s.name, size, s.size)
		}
	}
	return nil
}

// A power failure while a file is recycled can keep its new header and lose its new size.
func TestRecycledFileGetsTheSizeThatACrashHasLost(t *testing.T) {
	mem := simfs.NewMem()
	w := newWorld(mem, smallOptions(), 1)
	actUntil := func(done func(*core) bool) {
		t.Helper()
		for acts := 0; !done(w.log.core); acts++ {
			if acts == 10_000 {
				t.Fatal("the log does not reach the state")
			}
			must(t, w.act())
		}
	}
	must(t, w.open())
	actUntil(func(c *core) bool { return c.ready != nil })
	name := w.log.core.ready.name
	must(t, w.finish(true))
	file, err := mem.Open(path.Join(testDir, name), vfs.Write)
	must(t, err)
	must(t, file.Truncate(segmentHead+vfs.BlockSize))
	must(t, file.Close())

	must(t, w.open())
	actUntil(func(c *core) bool { return c.active().name == name })
	must(t, w.checkFileSizes())
	must(t, w.finish(false))
	must(t, w.open())
}
