package backups

import (
	"cmp"
	"context"
	"io"
	"os"
	"sync"

	"peregrine/internal/formats/backuprepo"
	"peregrine/internal/seams/objects"
	"peregrine/internal/vfs"
)

const (
	// A cache is a temporary file of at most a quarter of the free space. The result of a restore may need the same disk, so the
	// cache moves to memory when less than freeMin is left.
	freeMin     = 1 << 30
	cacheMemory = 32 << 20
	// directBytes is the size from which a read takes most of its pack, so that the cache would save nothing.
	directBytes = backuprepo.PackBytes * 7 / 8
)

// cache is a store that downloads an object once, and serves its many streams from that copy. When it is full, new objects overwrite
// the oldest ones, whose reads then go to the store. It keeps only objects with correct checksums, so it repeats no wrong answer.
type cache struct {
	objects.Store
	// sparse means that the command needs only some streams. The first read of a part then does not download the whole object.
	sparse bool

	mu      sync.Mutex // guards the fields below, and those of the entries
	entries map[string]*cached
	ring    ring
	size    int64 // of ring
	end     int64 // the position after the newest object. Positions grow; the offset in ring is the remainder by size

	free func() int64 // of the disk; nil if ring is in memory
}

type ring interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
}

type cached struct {
	download       sync.Once
	position, size int64 // size is 0 without a copy
}

func newCache(store objects.Store, sparse bool) *cache {
	c := &cache{Store: store, sparse: sparse, entries: map[string]*cached{}}
	free := freeBytesOf(os.TempDir())
	if room := free(); room >= freeMin {
		if file, err := os.CreateTemp("", "peregrine-backup-"); err == nil {
			c.ring = fileRing{File: file, named: os.Remove(file.Name()) != nil}
			c.size = room / 4
			c.free = free
			return c
		}
	}
	c.useMemory()
	return c
}

func (c *cache) useMemory() {
	c.ring = make(memoryRing, cacheMemory)
	c.size = cacheMemory
	c.end += cacheMemory // all earlier objects count as overwritten
	c.free = nil
}

// freeBytesOf returns a function that gives the free space of a directory, or 0 after an error.
func freeBytesOf(dir string) func() int64 {
	disk, err := vfs.OpenDisk(dir, vfs.DiskOptions{ReadOnly: true})
	return func() int64 {
		if err != nil {
			return 0
		}
		space, _ := disk.Space()
		return space.Free
	}
}

func (c *cache) Get(ctx context.Context, name string, offset, size int64) ([]byte, error) {
	e, first := c.entry(name)
	if direct := size >= directBytes || (c.sparse && first && size > 0); !direct {
		var whole []byte
		var err error
		e.download.Do(func() {
			whole, err = c.Store.Get(ctx, name, 0, 0)
			if err == nil && backuprepo.Intact(name, 0, whole) {
				c.keep(e, whole)
			}
		})
		if err != nil || (whole != nil && size == 0) {
			return whole, err
		}
	}
	if data := c.read(e, offset, size); data != nil && backuprepo.Intact(name, uint64(offset), data) {
		return data, nil
	}
	return c.Store.Get(ctx, name, offset, size)
}

func (c *cache) entry(name string) (e *cached, first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.free != nil && c.free() < freeMin {
		_ = c.ring.Close() // it has only copies
		c.useMemory()
	}
	first = c.entries[name] == nil
	if first {
		c.entries[name] = new(cached)
	}
	return c.entries[name], first
}

func (c *cache) keep(e *cached, data []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	size := int64(len(data))
	if size > c.size {
		return
	}
	if rest := c.size - c.end%c.size; rest < size {
		c.end += rest
	}
	if _, err := c.ring.WriteAt(data, c.end%c.size); err == nil {
		e.position = c.end
		e.size = size
	}
	c.end += size
}

// read returns nil if the cache lacks the bytes.
func (c *cache) read(e *cached, offset, size int64) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.size == 0 || e.position < c.end-c.size || offset+size > e.size {
		return nil
	}
	data := make([]byte, cmp.Or(size, e.size))
	if _, err := c.ring.ReadAt(data, e.position%c.size+offset); err != nil {
		return nil
	}
	return data
}

// fileRing is a temporary file. It has a name only on systems that cannot remove an open file.
type fileRing struct {
	*os.File
	named bool
}

func (f fileRing) Close() error {
	err := f.File.Close()
	if !f.named {
		return err
	}
	return os.Remove(f.Name())
}

type memoryRing []byte

func (m memoryRing) ReadAt(p []byte, offset int64) (int, error)  { return copy(p, m[offset:]), nil }
func (m memoryRing) WriteAt(p []byte, offset int64) (int, error) { return copy(m[offset:], p), nil }
func (m memoryRing) Close() error                                { return nil }
