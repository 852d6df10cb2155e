package store

import "slices"

// A Footprint is the memory of a stream in files that the owner can get back, in bytes.
type Footprint struct {
	// Recent is the chunks that are not written yet, and the cache of written ones. See Shed.
	Recent int
	// Popular is the chunks that Keep has added. See Unkeep.
	Popular int
	// Columns is the indexes of sealed blocks. See ShedColumns.
	Columns int
}

// cache is what a stream in files knows of its memory.
//
//	append ─▶ unwritten ─ write job ─▶ cached ─ evict, Shed ─▶ on disk alone
//	                                   popular ◀─ Keep ──────────┘ ▲
//	                                      └─────── Unkeep ─────────┘
type cache struct {
	hurry   bool   // the next job writes all chunks, however small they are
	landed  uint64 // value of flushed when no job was running
	popular []popularChunk
	extra   int // size of popular; a part of both cached and Files.CacheBytes

	prefetched uint64 // value of placed when Prefetch had nothing left to read

	columnBytes int
	columnsOf   blockMark // the blocks for which columnBytes was computed; zero: it is outdated
}

// blockMark changes when blocks are added or removed.
type blockMark struct {
	count int
	next  uint32
}

func (s *Messages) blockMark() blockMark { return blockMark{len(s.blocks), s.nextBlock} }

// popularChunk is a chunk that stays in memory, with the block that had it then.
type popularChunk struct {
	b          *block
	generation uint32
	c          *chunk
}

// Footprint returns the present figures. They are zero for a stream in memory.
func (s *Messages) Footprint() Footprint {
	if s.disk == nil {
		return Footprint{}
	}
	if mark := s.blockMark(); s.columnsOf != mark {
		s.columnBytes, s.columnsOf = 0, mark
		for _, b := range s.blocks {
			if b.sealed {
				s.columnBytes += b.ix.size()
			}
		}
	}
	return Footprint{Recent: s.unwrittenMemory() + max(s.cached-s.extra, 0), Popular: s.extra, Columns: s.columnBytes}
}

// size returns roughly the memory of the columns. ix may be nil.
func (ix *columns) size() int {
	if ix == nil {
		return 0
	}
	const name, id = 32, 40
	return 12*cap(ix.offset) + name*len(ix.names) + id*len(ix.ids)
}

// unwrittenMemory returns roughly the memory of the chunks that are not on disk.
func (s *Messages) unwrittenMemory() int {
	if s.busy == nil {
		s.landed = s.flushed
	}
	n := int(s.placed - s.landed)
	if c := s.lastChunk(); c != nil && !c.place.written() {
		return max(n-len(c.mem), 0) + cap(c.mem)
	}
	return n
}

func (s *Messages) lastChunk() *chunk {
	if len(s.blocks) == 0 {
		return nil
	}
	chunks := s.blocks[len(s.blocks)-1].chunks
	if len(chunks) == 0 {
		return nil
	}
	return chunks[len(chunks)-1]
}

// Shed brings Footprint.Recent down to bytes. It empties the cache as far as necessary. If that
// is not enough, it returns true: Work then has a job that writes the other chunks, and a
// later Shed frees them.
func (s *Messages) Shed(bytes int) (work bool) {
	if s.disk == nil {
		return false
	}
	left := bytes - s.unwrittenMemory()
	s.evictTo(max(left/2, 0), nil)
	s.hurry = s.hurry || left < 0
	return left < 0
}

// flushDue reports whether it is time for a write job. After Shed, it ends the last chunk, so
// that the job writes that too.
func (s *Messages) flushDue() bool {
	hurry := s.hurry
	if s.hurry = false; hurry && len(s.blocks) > 0 {
		s.closeChunk(s.blocks[len(s.blocks)-1])
	}
	return hurry || s.unwritten() >= s.files.FlushBytes
}

// loadsMax is the number of loads after which ShedColumns keeps the columns of a block.
// Loading them for every message would take far longer than the work itself.
const loadsMax = 2

// ShedColumns frees the columns of sealed blocks without waiting until they are unused. It
// keeps those that were needed again after earlier calls; only Trim frees these.
func (s *Messages) ShedColumns() {
	if s.disk == nil || s.busy != nil {
		return
	}
	for _, b := range s.blocks {
		if b.ix != nil && b.loads < loadsMax && b.sealed && b.settled() {
			s.dropColumns(b)
		}
	}
}

// dropColumns frees the columns and the open files of a block.
func (s *Messages) dropColumns(b *block) {
	if b.ix != nil {
		b.ix, s.columnsOf = nil, blockMark{}
	}
	s.closeFiles(b)
}

// popularAfter is the number of single reads from a chunk that cost about as much as
// reading the whole chunk.
const popularAfter = 8

// Missed counts a request for one message that is not in memory. It returns true if the
// message's chunk had so many of them that it is worth keeping.
func (s *Messages) Missed(v *View) (popular bool) {
	_, c := s.chunkOf(v)
	if c == nil {
		return false
	}
	c.misses = min(c.misses+1, popularAfter)
	return c.misses == popularAfter
}

// chunkOf returns the chunk of a cold view, or nil if the chunk is in memory or has moved.
func (s *Messages) chunkOf(v *View) (*block, *chunk) {
	i := s.blockOf(v.seq)
	if s.disk == nil || v.cold == nil || i < 0 {
		return nil, nil
	}
	b := s.blocks[i]
	if b.id != v.cold.id || b.generation != v.cold.generation || v.chunk >= len(b.chunks) {
		return nil, nil
	}
	if c := b.chunks[v.chunk]; c.mem == nil && c.place == v.cold.places[v.chunk] {
		return b, c
	}
	return nil, nil
}

// Keep is like Warm, but the chunk does not count for Files.CacheBytes. It stays in memory
// until Unkeep.
func (s *Messages) Keep(v *View, records []byte) {
	b, c := s.chunkOf(v)
	if c == nil || len(records) < int(c.size) {
		return
	}
	c.mem, c.popular = records[:c.size:c.size], true
	s.popular = append(s.popular, popularChunk{b, b.generation, c})
	s.cached += len(c.mem)
	s.extend(len(c.mem))
}

// Unkeep frees the chunks that Keep has added first, until the others have at most bytes.
func (s *Messages) Unkeep(bytes int) {
	if s.disk == nil {
		return
	}
	n := 0
	for ; n < len(s.popular) && s.extra > bytes; n++ {
		p := s.popular[n]
		if !p.b.gone && p.b.generation == p.generation { // otherwise cached is already without it
			s.cached -= len(p.c.mem)
			p.c.mem, p.c.popular, p.c.misses = nil, false, 0
		}
		s.extend(-int(p.c.size))
	}
	if s.popular = slices.Delete(s.popular, 0, n); len(s.popular) == 0 {
		s.popular = nil
	}
}

func (s *Messages) extend(bytes int) {
	s.extra += bytes
	s.files.CacheBytes += bytes
}

// residence is the last result of Resident, with the state of the stream at that time.
type residence struct {
	bytes            int64
	blocks           blockMark
	placed, reported uint64
}

// Resident returns roughly the memory of a stream in memory, in bytes: its records, also the
// removed ones that are still there, and its indexes.
func (s *Messages) Resident() int64 {
	const step, subject = 4 << 10, 128
	r := &s.residence
	if r.blocks == s.blockMark() && s.placed-r.placed < step*uint64(len(s.blocks)) && s.bytes >= r.reported-r.reported/16 {
		return r.bytes
	}
	*r = residence{bytes: subject * int64(s.subjects.Len()), blocks: s.blockMark(), placed: s.placed, reported: s.bytes}
	for _, b := range s.blocks {
		r.bytes += int64(b.end) + int64(b.end)/16 + int64(b.ix.size()) // chunks are not quite full
	}
	return r.bytes
}
