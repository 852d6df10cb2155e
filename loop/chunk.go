package loop

import (
	"math/bits"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/vfs"
	"peregrine/loop/internal/gauge"
)

// These are the sizes of chunks. A queue starts with a small chunk, so that a
// reply needs little memory. Each further chunk is eight times as large, so
// that a flood needs few segments.
var chunkSizes = [...]int{1 << 10, 8 << 10, 64 << 10}

const (
	chunkClasses = len(chunkSizes)
	chunkMax     = 64 << 10
	// chunkSpare and chunkSpareBytes limit the free chunks of each class that a loop keeps.
	chunkSpare, chunkSpareBytes = 64, 512 << 10
	// spareTime is the time after which a loop gives its free chunks to the pools, which collections empty.
	spareTime = int64(10 * time.Second)
)

// chunk is outbound memory. One loop owns it and may pass it to another one through a
// mailbox. Bytes below len(buf) never change once they are queued.
type chunk struct {
	buf   []byte
	segs  int32 // number of segments in it, all of one queue
	class int8  // index into chunkPools; -1: a size of its own, not pooled
}

// largeClasses is the number of sizes for getLarge. Each is twice the one before, beginning with twice chunkMax.
const largeClasses = 3

// chunkPools has a pool for each of chunkSizes, and then those of getLarge.
var chunkPools [chunkClasses + largeClasses]sync.Pool

// outbound counts the chunks and shared buffers outside the pools, their memory, and that of the
// queues' lists of segments. Tests use it to find leaks.
var outbound gauge.Gauge

// chunkStore holds the free chunks of one loop. The sync.Pool behind it returns chunks
// to loops that send more than they receive.
type chunkStore struct {
	free [chunkClasses][]*chunk
	live int64 // taken minus returned since the last publish
	held int64 // their bytes, and those of lists of segments

	stripe     uint8 // of outbound
	spareShift uint8 // Group.bufferShift

	agedAt int64 // loop time of the last call of age
}

// age lets a loop keep no more than it has needed recently. A busy one takes its chunks back from the pools.
func (s *chunkStore) age(l *Loop) {
	s.agedAt = l.turnAt
	for class, list := range s.free {
		for _, c := range list {
			chunkPools[class].Put(c)
		}
		clear(list[:cap(list)])
		s.free[class] = list[:0]
	}
	if l.turnAt-l.polling.activeAt > spareTime/100 { // new lists would cost a busy loop allocations
		l.segSpare, l.segRoom = nil, 0
	}
}

func (s *chunkStore) get(class int) *chunk {
	s.live++
	s.held += int64(chunkSizes[class])
	if l := s.free[class]; len(l) > 0 {
		c := l[len(l)-1]
		s.free[class] = l[:len(l)-1]
		return c
	}
	if c, _ := chunkPools[class].Get().(*chunk); c != nil {
		return c
	}
	return &chunk{buf: make([]byte, 0, chunkSizes[class]), class: int8(class)}
}

// getSized returns a chunk with room for n bytes, at least of class.
func (s *chunkStore) getSized(n, class int) *chunk {
	for class < chunkClasses && chunkSizes[class] < n {
		class++
	}
	if class >= chunkClasses {
		s.live++
		s.held += int64(n)
		return &chunk{buf: make([]byte, 0, n), class: -1}
	}
	return s.get(class)
}

// getLarge returns a chunk with room for n bytes, which are more than chunkMax. It is less than twice as large.
func (s *chunkStore) getLarge(n int) *chunk {
	doublings := bits.Len(uint(n-1) / chunkMax)
	if doublings > largeClasses {
		return s.getSized(n, chunkClasses)
	}
	class, size := chunkClasses+doublings-1, chunkMax<<doublings
	s.live++
	s.held += int64(size)
	if c, _ := chunkPools[class].Get().(*chunk); c != nil {
		return c
	}
	return &chunk{buf: make([]byte, 0, size), class: int8(class)}
}

func (s *chunkStore) put(c *chunk) {
	s.live--
	s.held -= int64(cap(c.buf))
	if c.class < 0 {
		return
	}
	scribble(c.buf)
	c.buf = c.buf[:0]
	if int(c.class) < chunkClasses {
		if l := s.free[c.class]; len(l) < chunkSpare && len(l)*cap(c.buf) < chunkSpareBytes>>s.spareShift {
			s.free[c.class] = append(l, c)
			return
		}
	}
	chunkPools[c.class].Put(c)
}

// publish adds this loop's changes to the counts of the process.
func (s *chunkStore) publish() {
	if s.live != 0 || s.held != 0 {
		outbound.Add(s.stripe, gauge.Chunks, s.live, s.held)
		s.live, s.held = 0, 0
	}
}

// Shared is an immutable, reference-counted buffer. Several queues can refer to
// one payload instead of copying it.
type Shared struct {
	buf  []byte
	refs atomic.Int32
	gaps int32      // see Template; 0 in all other buffers
	pool *sync.Pool // receives the buffer after the last Release; nil: none
	// stripe is that of outbound. A pool mostly returns a buffer to the same core.
	stripe uint8
}

const (
	sharedMinBits = 12
	sharedClasses = 12 // 4 KiB … 8 MiB
	// Buffers from roomyMin bytes on have lineRoom more than a power of two, because payloads often have exactly such a size.
	roomyMin, lineRoom = 256 << 10, 8 << 10
)

// sharedClass returns the index into sharedPools and the capacity of a buffer for n bytes. Beyond the last class, the capacity is n.
func sharedClass(n int) (class, size int) {
	least, extra := 1<<sharedMinBits, 0
	if n > roomyMin/2 {
		least, extra = roomyMin, lineRoom
	}
	class = bits.Len(uint(max(n-extra, least)-1)) - sharedMinBits
	if class >= sharedClasses {
		return class, n
	}
	return class, 1<<(class+sharedMinBits) + extra
}

var sharedPools [sharedClasses]sync.Pool

// NewShared returns a buffer of n bytes with one reference, held by the caller.
// Its content is undefined.
func NewShared(n int) *Shared {
	class, size := sharedClass(n)
	var pool *sync.Pool
	if class < sharedClasses {
		pool = &sharedPools[class]
	}
	s := newShared(pool, n, size)
	countShared(s, 1)
	return s
}

// newShared takes a buffer from pool, whose buffers have room for size bytes, or
// allocates one.
func newShared(pool *sync.Pool, n, size int) *Shared {
	var s *Shared
	if pool != nil {
		s, _ = pool.Get().(*Shared)
	}
	if s == nil {
		s = &Shared{buf: vfs.DirtyBuffer(size), pool: pool, stripe: uint8(rand.Uint32())}
	}
	s.buf, s.gaps = s.buf[:n], 0
	s.refs.Store(1)
	return s
}

// Bytes returns the content. Only the creator may change it, and only before a
// second reference exists.
func (s *Shared) Bytes() []byte { return s.buf }

// Retain adds a reference.
func (s *Shared) Retain() { s.refs.Add(1) }

// Release drops a reference; the last one returns the memory.
func (s *Shared) Release() {
	switch n := s.refs.Add(-1); {
	case n > 0:
		return
	case n < 0:
		panic("loop: Shared released twice")
	}
	countShared(s, -1)
	if s.pool != nil {
		scribble(s.buf)
		s.pool.Put(s)
	}
}

// BuffersInUse returns the numbers of chunks and shared payloads in use. Both are
// zero when all queues are empty. Loops update these numbers at the end of each
// turn.
func BuffersInUse() (chunks, shared int64) {
	return outbound.Buffers(gauge.Chunks), outbound.Buffers(gauge.Shared)
}
