package store

import (
	"fmt"
	"io"
	"path"

	"peregrine/internal/base/park"
	"peregrine/jetstream/store/seqset"
	"peregrine/vfs"
)

// Files are the options of a stream in files.
type Files struct {
	FS  vfs.FS
	Dir string // the stream's own folder
	// Compress compresses chunks with S2 if that makes them smaller.
	Compress bool
	// Keys encrypt the files. The first one that fits decrypts them; new
	// checkpoints use the first one. Without keys nothing is encrypted.
	Keys []Key
	// Random is the source of keys, nonces and the stream's identity. The
	// default is crypto/rand.
	Random io.Reader
	// FlushBytes is the size of the data that are collected in memory before a
	// write. The default is 1 MiB.
	FlushBytes int
	// DirectBytes is the size from which a record is written directly to the
	// block's file instead of the log. This requires a DirectLog, and a stream
	// without compression and encryption. The default is 256 KiB; a negative
	// value turns it off.
	DirectBytes int
	// CacheBytes is the size of the written data that stay in memory. The
	// default is 4 MiB.
	CacheBytes int
	// Foreground makes a Reader read in advance on its caller's goroutine, and a Picker forget
	// its chunk in Done. It is for simulations, whose reads must repeat.
	Foreground bool
	// Logf, if set, receives messages for operators.
	Logf func(format string, args ...any)
}

func (f Files) withDefaults() Files {
	if f.FlushBytes <= 0 {
		f.FlushBytes = 1 << 20
	}
	if f.CacheBytes <= 0 {
		f.CacheBytes = 4 << 20
	}
	if f.DirectBytes == 0 {
		f.DirectBytes = 256 << 10
	}
	if f.Logf == nil {
		f.Logf = func(string, ...any) {}
	}
	return f
}

// logf logs a message for operators.
func (f *Files) logf(format string, args ...any) {
	if f.Logf != nil {
		f.Logf(format, args...)
	}
}

// disk holds the additional fields of a stream in files.
type disk struct {
	onlyCopy string // the state file that the opening has used, if its twin differed

	files Files
	bind  uint64 // the stream's identity
	key   Key    // random; encrypts all data
	codec *format

	generation uint64      // of the last checkpoint
	proven     bool        // this process has written it, so it is on disk
	position   uint64      // the last checkpoint includes all log records before it
	want       bool        // a checkpoint was requested
	leaving    bool        // it is the last one before Close
	waste      bool        // some blocks may be worth compacting
	stale      bool        // the files should be written again, see Stale
	next       *checkpoint // a checkpoint whose blocks are on disk but whose state is not
	fresh      bool        // the folder has names that are not synced
	busy       *Job
	full       bool            // see Full
	garbage    []garbage       // files that the next checkpoint no longer needs
	erasing    map[*block]bool // blocks with erased messages that are to be rewritten
	erased     map[*block]bool // blocks with erased messages that wait for Wipe
	lost       seqset.Set      // messages in damaged data
	lostBefore uint64          // size of lost in the checkpoint that Open has read
	hole       bool            // during a replay: records are missing since the last message
	holed      bool            // during a replay: records are missing
	remains    bool            // see remains.go
	flushed    uint64          // value of placed when the last write job was made
	cached     int             // size of the chunks in memory that are also on disk
	evicted    Seq             // blocks that begin before it have no such chunks
	read       bool            // messages were looked up since the last call of Read
	saved      Seq             // blocks that begin before it have nothing to write or sync
	handed     Seq             // blocks that begin before it have nothing to write
	pending    []pendingChunk
	initial    []byte // the state of a stream from New, without identity and position
	pins       []*Pin // the garbage that they still have to read stays
	attached   []byte // see Report.Attachment; only during Open
	roomy      int64  // bytes that may be written directly before the free space is checked

	cache
	reclaiming
	patching
	reusing reusing
	shared  sharedChunk
	partial partial
}

// blockFile holds the fields of a block that concern its file.
type blockFile struct {
	sealed     bool  // accepts no more records
	used       bool  // the columns were used since the last Trim
	gone       bool  // no longer a part of the stream
	loads      uint8 // times that the columns were loaded since Trim has freed them, up to loadsMax
	generation uint32
	tried      uint32      // largest generation for which a file may exist
	size       int64       // offset at which the next write begins
	parts      []indexPart // its columns
	indexDue   bool
	dirty      bool        // written since its last sync
	bad        bool        // a part cannot be read, so the block is not compacted
	heal       bool        // must be rewritten without its damaged parts
	file       vfs.File    // for reading; nil if not open
	bare       bool        // file was opened with vfs.Direct, so reads must be aligned
	mapping    vfs.Mapping // of a sealed block; nil if not mapped
	direct     *directFile // the file to which the log writes; nil: none
	pending    int         // number of chunks that the log still has to write
}

// garbage is a file that is no longer needed once the next checkpoint is
// durable.
type garbage struct {
	name     string
	wipe     bool  // it contains erased messages, so it must be overwritten first
	evidence bool  // it is evidence of damage, so it goes to quarantine
	size     int64 // its part of garbageBytes; 0 for a file that an earlier run has left
}

func (d *disk) path(name string) string { return path.Join(d.files.Dir, name) }

func blockName(id, generation uint32) string { return fmt.Sprintf("%08x.%x.blk", id, generation) }

// blockOfName parses a name from blockName.
func blockOfName(name string) (id, generation uint32, ok bool) {
	n, err := fmt.Sscanf(name, "%08x.%x.blk", &id, &generation)
	return id, generation, n == 2 && err == nil && name == blockName(id, generation)
}

func (b *block) fileName() string { return blockName(b.id, b.generation) }

// seal makes a block accept no more records.
func (s *Messages) seal(b *block) {
	if !b.sealed {
		s.sealAnew(b)
	}
}

// sealAnew seals a block whose columns are in memory and have changed. They are
// written again even if the block was sealed before.
func (s *Messages) sealAnew(b *block) {
	b.sealed = true
	s.closeChunk(b)
	if s.disk != nil {
		b.indexDue = true
		s.due(b)
		s.waste = s.waste || int(b.end) < s.blockBytes(s.options.BlockBytes)/4
	}
}

// closeChunk ends the last chunk of a block, so that it will be written.
func (s *Messages) closeChunk(b *block) {
	if n := len(b.chunks); n > 0 {
		b.chunks[n-1].done = true
	}
}

// discard removes a block. Its file is removed with the next checkpoint.
func (s *Messages) discard(b *block) {
	if s.disk == nil || b.gone {
		return
	}
	b.gone = true
	for _, c := range b.chunks {
		if c.place.written() {
			s.cached -= len(c.mem)
		}
	}
	s.closeFiles(b)
	if b.size > 0 || s.busy != nil {
		s.garbage = append(s.garbage, garbage{b.fileName(), s.tainted(b), b.heal, b.size})
		s.garbageBytes += b.size
	}
	delete(s.erasing, b)
	delete(s.erased, b)
}

// closeFiles closes the open files of a block. They are only for reading, so
// errors do not matter.
func (s *Messages) closeFiles(b *block) {
	if b.mapping != nil {
		b.mapping.Close()
		b.mapping = nil
	}
	if b.file != nil {
		b.file.Close()
		b.file, b.bare = nil, false
	}
}

// eraseLater records that a block contains erased messages and must be
// rewritten.
func (s *Messages) eraseLater(b *block) {
	if s.disk != nil && b.end > 0 && !s.erasing[b] {
		s.erased[b] = true
	}
}

// tainted reports whether the file of a block contains erased messages.
func (s *Messages) tainted(b *block) bool { return s.erasing[b] || s.erased[b] }

// Wipe starts the removal of erased messages from the disk: their files are rewritten
// and then overwritten. That takes several checkpoints; until then the stream is Stale.
// Wipe returns false if there is nothing to do. Later erasures wait for the next Wipe,
// so many of them need only one rewriting.
func (s *Messages) Wipe() bool {
	if s.disk == nil || s.stopped != nil {
		return false
	}
	for b := range s.erased {
		s.erasing[b] = true
	}
	clear(s.erased)
	s.stale = s.stale || s.unsound()
	return s.stale
}

// openFile opens the file of a block for reading, unless it is open.
func (s *Messages) openFile(b *block) error {
	if b.file != nil {
		return nil
	}
	f, err := s.files.FS.Open(s.path(b.fileName()), 0)
	if err != nil {
		return fmt.Errorf("store: open block %d: %w", b.id, err)
	}
	b.file = f
	return nil
}

// readChunk reads and checks a chunk of a block and appends its content to dst.
func (s *Messages) readChunk(dst []byte, b *block, kind uint8, p place) ([]byte, error) {
	if err := s.openFile(b); err != nil {
		return dst, err
	}
	if !b.bare {
		return readPlace(dst, b.file, s.codec, kind, address{b.id, b.generation, p.off}, p)
	}
	return readInto(dst, vfs.Buffer(int(p.room())), b.file, s.codec, kind, address{b.id, b.generation, p.off}, p)
}

// readPlace is like readChunk for an open file.
func readPlace(dst []byte, f io.ReaderAt, codec *format, kind uint8, at address, p place) ([]byte, error) {
	return readInto(dst, make([]byte, chunkHead+int(p.stored)), f, codec, kind, at, p)
}

// readInto is readPlace with memory that has room for the chunk.
func readInto(dst, buf []byte, f io.ReaderAt, codec *format, kind uint8, at address, p place) ([]byte, error) {
	if n, err := f.ReadAt(buf, p.off); n < chunkHead+int(p.stored) {
		if err == io.EOF {
			err = fmt.Errorf("cut short: %w", ErrCorrupt)
		}
		return dst, fmt.Errorf("store: read block %d.%d at %d: %w", at.block, at.generation, p.off, err)
	}
	if dst == nil {
		out, _, err := codec.openInPlace(nil, buf, kind, at, p)
		return out, err
	}
	return codec.openChunk(dst, buf, kind, at, p)
}

// chunkBytes returns the records of a chunk. If they are not in memory, it
// reads them from disk.
func (s *Messages) chunkBytes(b *block, c *chunk) ([]byte, error) {
	mem, err := s.readChunk(nil, b, kindRecords, c.place)
	if err != nil {
		return nil, err
	}
	if len(mem) < int(c.size) {
		return nil, fmt.Errorf("store: block %d at %d: short chunk: %w", b.id, c.place.off, ErrCorrupt)
	}
	s.keep(b, c, mem)
	return c.mem, nil
}

// due records that a block has data to write.
func (s *Messages) due(b *block) {
	if s.disk != nil {
		s.saved, s.handed = min(s.saved, b.first), min(s.handed, b.first)
	}
}

// hot records that a block has chunks that can be evicted.
func (s *Messages) hot(b *block) { s.evicted = min(s.evicted, b.first) }

// evict removes written chunks from memory, oldest first, until the cache is half
// full. Readers may still use the removed memory.
func (s *Messages) evict(except *chunk) { s.evictTo((s.files.CacheBytes-s.extra)/2, except) }

// evictTo is evict down to so many bytes. Popular chunks stay and do not count.
func (s *Messages) evictTo(bytes int, except *chunk) {
	s.settleDirect()
	all := true // true while all blocks so far are without cached chunks
	for _, b := range s.blocks[max(s.blockOf(s.evicted), 0):] {
		for _, c := range b.chunks {
			if s.cached-s.extra <= bytes {
				return
			}
			if c.mem == nil || !c.place.written() || c.popular {
				continue
			}
			if c == except || c.isPending() {
				all = false
				continue
			}
			s.cached -= len(c.mem)
			c.mem, c.misses = nil, 0
		}
		if all {
			s.evicted = b.next()
		}
	}
}

// mapped reads a record into dst through a memory mapping, without reading its
// chunk. It returns false if that is impossible: the block must be sealed, and
// neither compressed nor encrypted.
func (s *Messages) mapped(dst []byte, b *block, c *chunk, from, to uint32) ([]byte, bool) {
	if s.disk == nil || !b.sealed || !c.place.written() {
		return dst, false
	}
	if b.mapping == nil {
		if s.blockPending(b) || s.openFile(b) != nil {
			return dst, false
		}
		m, err := b.file.Map(b.size)
		if err != nil {
			return dst, false
		}
		b.mapping = m
	}
	all := b.mapping.Bytes()
	at := c.place.off + chunkHead + int64(from-c.start)
	end := at + int64(to-from)
	if end > c.place.off+chunkHead+int64(c.place.stored) || end > int64(len(all)) {
		return dst, false
	}
	plain := false
	park.Share() // a page fault may wait for the disk
	err := vfs.Guard(func() {
		head := all[c.place.off : c.place.off+chunkHead]
		if plain = head[6] == codecNone && head[7] == uint8(NoCipher); plain {
			dst = append(dst, all[at:end]...)
		}
	})
	return dst, plain && err == nil
}

// loadColumns reads a block's columns from disk.
func (s *Messages) loadColumns(b *block) error {
	if s.disk == nil || len(b.parts) == 0 {
		return fmt.Errorf("store: block %d has no columns: %w", b.id, ErrCorrupt)
	}
	var ix *columns
	var err error
	s.aside(b.slots >= offloadSlots, func() {
		ix, err = b.readColumns(func(p place) ([]byte, error) { return s.readChunk(nil, b, kindIndex, p) })
	})
	if err != nil {
		return fmt.Errorf("store: columns of block %d: %w", b.id, err)
	}
	b.loads, s.columnsOf = min(b.loads+1, loadsMax), blockMark{}
	return s.adopt(b, ix, b.end)
}

// Read reports whether messages were looked up since the last call.
func (s *Messages) Read() bool {
	if s.disk == nil {
		return false
	}
	read := s.read
	s.read = false
	return read
}

// Trim releases memory whose content can be read from disk again: written chunks
// beyond cacheBytes, and the columns and open files of sealed blocks that were
// not used since the last call.
func (s *Messages) Trim(cacheBytes int) { s.trim(cacheBytes, false) }

// historyMax is the largest number of values that a key-value bucket keeps of one key.
const historyMax = 64

// TrimCache is like Trim, but a key-value bucket keeps its columns. Each get or put may need any
// block of a bucket, and loading the columns of a block costs as much as a hundred gets.
func (s *Messages) TrimCache(cacheBytes int) {
	history := s.options.Limits.MaxMsgsPerSubject
	s.trim(cacheBytes, history > 0 && history <= historyMax)
}

func (s *Messages) trim(cacheBytes int, keepColumns bool) {
	if s.disk == nil || s.paused {
		return
	}
	s.evictTo(cacheBytes, nil)
	for _, b := range s.blocks {
		if b.used {
			b.used = false
			continue
		}
		if !b.sealed || !b.settled() || s.busy != nil {
			continue
		}
		if b.loads = 0; keepColumns {
			s.closeFiles(b)
		} else {
			s.dropColumns(b)
		}
	}
	if cap(s.scratch.log) > 4096 || cap(s.scratch.names) > 4096 || s.scratch.viewing.block != nil {
		s.scratch = scratch{}
	}
}
