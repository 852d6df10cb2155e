package commitlog

import (
	"slices"

	"peregrine/internal/base/invariant"
	"peregrine/internal/vfs"
)

// These assertions run in every build, before a write could harm committed records. A failed one stops the log like a failed write.
// I5 to I8 concern the order of file operations, so the crash tests check them instead.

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
