package commitlog

import (
	"slices"

	"peregrine/internal/base/invariant"
	"peregrine/internal/vfs"
)

// These assertions run in every build, before a write could harm committed records. A failed one stops the log like a failed write.

// assertBatch reports whether the open batch may be written.
func (c *core) assertBatch() bool {
	o := &c.open
	switch begin := at(o.segment.number, o.off); {
	case begin < c.written:
		c.stop(invariant.Failf("commitlog: invariant I1: a batch at %v precedes the written end %v", begin, c.written))
	case c.options.SyncInterval == 0 && c.synced < c.written:
		c.stop(invariant.Failf("commitlog: invariant I2: a batch at %v follows the unsynced range from %v", begin, c.synced))
	case o.off%vfs.BlockSize != 0 || o.off < o.segment.next:
		c.stop(invariant.Failf("commitlog: invariant I3: a batch at %v shares a block with earlier bytes", begin))
	}
	return c.stopped == nil
}

// assertUnused reports whether a task may reuse, remove or overwrite the file of a segment. s is nil for a new file.
func (c *core) assertUnused(s *segment) bool {
	if s != nil && (s.pins != nil || slices.Contains(c.live, s)) {
		c.stop(invariant.Failf("commitlog: invariants I4 and I9: a task changes segment %d, which is in use", s.number))
	}
	return c.stopped == nil
}

// assertStaged reports whether the staged records of a batch may be committed. A record that refers to a Direct is never staged.
func (c *core) assertStaged(o *batchBuffer) bool {
	if len(o.directs) > 0 && o.staged == o.used {
		c.stop(invariant.Failf("commitlog: invariant I7: the batch at %v is staged before its data are written", at(o.segment.number, o.off)))
		return false
	}
	return true
}

// assertWiped reports whether a Forget may end.
func (c *core) assertWiped() bool {
	for _, s := range slices.Concat(c.live, c.free, []*segment{c.ready}) {
		if s != nil && c.marked(s) && !s.damaged {
			c.stop(invariant.Failf("commitlog: invariant I8: a Forget ends before segment %d is overwritten", s.number))
			return false
		}
	}
	return true
}
