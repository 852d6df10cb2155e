package commitlog

import (
	"errors"
	"strings"
	"testing"

	"peregrine/internal/base/invariant"
	"peregrine/internal/testworld/simfs"
)

func TestFailedAssertionStopsTheLog(t *testing.T) {
	for want, plant := range map[string]func(*core){
		"I1": func(c *core) { c.written = at(c.active().number+1, 0) },
		"I2": func(c *core) { c.synced = c.written - 1 },
		"I3": func(c *core) { c.open.off += 8 },
		"I4": func(c *core) {
			c.free = append(c.free, c.active())
			c.prepare.starve(1)
		},
		"I7": func(c *core) {
			c.open.directs = []ownedDirect{{Direct: during(func() {})}}
			c.open.staged = c.open.used
			c.commitStaged()
		},
		"I8": func(c *core) {
			c.wipe = c.active().number
			c.ready = &segment{number: c.wipe, size: c.active().size}
			c.active().number++
			c.forgotten()
		},
		"I9": func(c *core) {
			c.ready = c.active()
			c.ready.filled = segmentHead
		},
	} {
		t.Run(want, func(t *testing.T) {
			w := newWorld(simfs.NewMem(), smallOptions(), 1)
			must(t, w.open())
			var b Batch
			owner := w.writer.Owner(1)
			b.Add(owner, 1, []byte("committed"))
			must(t, w.writer.Append(&b))
			must(t, w.step())
			committed := w.log.Committed()
			var next Batch
			next.Add(owner, 1, []byte("refused"))
			must(t, w.writer.Append(&next))
			check := func(err error) {
				if !errors.Is(err, invariant.ErrFailed) || !strings.Contains(err.Error(), want) {
					t.Errorf("got error %v", err)
				}
			}
			if invariant.Enabled {
				defer func() {
					err, _ := recover().(error)
					check(err)
				}()
			}
			plant(w.log.core)
			w.log.Prepare()
			w.log.Step()
			check(w.log.Err())
			if !w.stopped || w.log.Committed() != committed {
				t.Errorf("the writer knows of the stop: %t; the log has committed %v, want %v", w.stopped, w.log.Committed(), committed)
			}
		})
	}
}
