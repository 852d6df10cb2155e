package store

import (
	"bytes"
	"sync"
	"sync/atomic"

	"peregrine/internal/vfs"
	"peregrine/jetstream/store/internal/format"
)

// directRun is reused memory for direct chunks that follow each other in a file. The disk writes
// them from there, so they are copied once and leave no garbage. Readers must not see memory that
// is reused: a chunk that is read before it is on disk gets a copy (recall).
type directRun struct {
	used int // bytes; belongs to the stream's owner

	mu     sync.Mutex // guards the fields below and Direct.buf; not held during I/O
	pages  *vfs.Pages // nil when all chunks are on disk
	chunks int        // number of chunks that are not on disk
	count  *atomic.Int32
}

// runsMax is the number of runs that the streams of a log may have together.
const runsMax = 8

// directMemory sets the memory of d, which has room bytes. before is the chunk in front of d in
// the file if that is not on disk yet, else nil. A chunk without one gets memory from the heap,
// because its publisher probably waits for each acknowledgement.
func (dw *directWriter) directMemory(d, before *Direct, room int) {
	log, selective := dw.stream.options.Log.(SelectiveLog)
	if selective && before != nil && room <= writeBytes {
		if r := before.run; r != nil && r.extend(d, room) {
			return
		}
		if count := log.Runs(); count != nil {
			if count.Add(1) <= runsMax {
				(&directRun{pages: writePages(0), count: count}).extend(d, room)
				return
			}
			count.Add(-1)
		}
	}
	d.buf = vfs.DirtyBuffer(room)
}

// extend gives d the next room bytes. It returns false if the run is full or has ended.
func (r *directRun) extend(d *Direct, room int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pages == nil || r.used+room > writeBytes {
		return false
	}
	d.run = r
	d.buf = r.pages.Bytes()[r.used : r.used+room]
	r.used += room
	r.chunks++
	return true
}

// release ends the use of the memory by a chunk that is on disk.
func (r *directRun) release(d *Direct) {
	r.mu.Lock()
	defer r.mu.Unlock()
	d.buf = nil
	if r.chunks--; r.chunks == 0 {
		spareWrites.Put(r.pages)
		r.pages = nil
		r.count.Add(-1)
	}
}

// recall makes a direct chunk readable: afterwards it is on disk, or its records are in c.mem.
func (cc *chunkCache) recall(b *block, c *chunk) {
	d := c.direct
	if c.mem != nil || d.run == nil {
		return
	}
	d.run.mu.Lock()
	defer d.run.mu.Unlock()
	if d.buf != nil {
		c.mem = bytes.Clone(d.buf[format.ChunkHead : format.ChunkHead+int(c.size)])
		cc.add(b, len(c.mem))
	}
}
