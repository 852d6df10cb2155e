package store

import (
	"sync"
	"weak"

	"peregrine/internal/vfs"
)

// spareWrites holds unused memory of writeBytes. New memory for each job would not be in the
// processor's cache.
var spareWrites pageList

// pageList is a pool that never has more buffers than were in use at one time. A sync.Pool has
// several more for each processor, and the garbage collector does not count their memory.
type pageList struct {
	mu   sync.Mutex // guards the rest
	free []*vfs.Pages
	// dropped may still have their memory. Only a collection frees them, and it may be minutes away.
	dropped []weak.Pointer[vfs.Pages]
}

// Get returns nil if the list is empty.
func (l *pageList) Get() *vfs.Pages {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.free) == 0 && len(l.dropped) > 0 {
		p := l.dropped[0].Value()
		l.dropped = l.dropped[1:]
		if p != nil {
			return p
		}
	}
	n := len(l.free) - 1
	if n < 0 {
		return nil
	}
	p := l.free[n]
	l.free[n] = nil
	l.free = l.free[:n]
	return p
}

func (l *pageList) Put(p *vfs.Pages) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.free = append(l.free, p)
}

// DropSpare leaves the unused buffers of all streams' jobs to the garbage collector. Any
// goroutine may call it.
func DropSpare() { spareWrites.drop() }

func (l *pageList) drop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.free {
		l.dropped = append(l.dropped, weak.Make(p))
	}
	l.free = nil
}

// reusing is the part of disk that lets CatchUp fill the memory of written chunks again. A copy of a whole stream would
// otherwise leave all its bytes to the garbage collector, which then takes a quarter of the CPU time.
type reusing struct {
	on   bool
	free [][]byte
}

func (cc *chunkCache) setReusing(on bool) {
	if cc != nil {
		cc.reusing = reusing{on: on}
	}
}

func (cc *chunkCache) reuses() bool { return cc.reusing.on || cc.stream.files.ReuseChunks }

// reuse gives memory to a new chunk, whose first record has size bytes. A small stream gets none, so that it stays small.
func (cc *chunkCache) reuse(b *block, c *chunk, size int) {
	r := &cc.reusing
	limit := cc.stream.options.ChunkBytes
	switch n := len(r.free) - 1; {
	case size > limit:
	case n >= 0:
		c.mem = r.free[n]
		c.private = true
		r.free = r.free[:n]
	case len(b.chunks) > 2:
		c.mem = vfs.DirtyBuffer(limit)[:0]
		c.private = true
	}
}

// recycle takes the memory of a chunk that was just written, unless a reader may have it.
func (cc *chunkCache) recycle(c *chunk) {
	r := &cc.reusing
	if cc.reuses() && c.private && cap(c.mem) == cc.stream.options.ChunkBytes {
		r.free = append(r.free, c.mem[:0])
		c.mem = nil
	}
	c.private = false
}
