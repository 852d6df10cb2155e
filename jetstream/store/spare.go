package store

import (
	"sync"

	"peregrine/vfs"
)

// spareWrites holds unused memory of writeBytes. New memory for each job would not be in the
// processor's cache.
var spareWrites pageList

// pageList is a pool that never has more buffers than were in use at one time. A sync.Pool has
// several more for each processor, and the garbage collector does not count their memory.
type pageList struct {
	mu   sync.Mutex // guards free
	free []*vfs.Pages
}

// Get returns nil if the list is empty.
func (l *pageList) Get() *vfs.Pages {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := len(l.free) - 1
	if n < 0 {
		return nil
	}
	p := l.free[n]
	l.free[n], l.free = nil, l.free[:n]
	return p
}

func (l *pageList) Put(p *vfs.Pages) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.free = append(l.free, p)
}

// DropSpare leaves the unused buffers of all streams' jobs to the garbage collector. Any
// goroutine may call it.
func DropSpare() {
	spareWrites.mu.Lock()
	defer spareWrites.mu.Unlock()
	spareWrites.free = nil
}
