package store

import (
	"fmt"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"peregrine/vfs"
)

// A DirectLog is a Log that can write large messages to their final place. Its
// record then only refers to the message.
type DirectLog interface {
	Log
	// AppendDirect adds a record with the payload head, which is borrowed. Before
	// the record is on disk, another goroutine calls d.Write and then d.Sync,
	// once each. n is the number of bytes that these write.
	AppendDirect(kind uint8, head []byte, d *Direct, n int)
}

// A SelectiveLog is a DirectLog that decides about each message.
type SelectiveLog interface {
	DirectLog
	// TakesDirect reports whether a record of size bytes should be written directly. It is
	// asked from Files.DirectBytes on.
	TakesDirect(size int) bool
	// Runs returns a counter that all streams of the log share, for the memory of messages that
	// leave it as soon as they are on disk. nil means that readers will need the messages.
	Runs() *atomic.Int32
}

// A Direct is a chunk with one large message, a sharedChunk or an entryChunk. It is written to its block's file
// when the log writes the record that refers to it.
//
//	append ─▶ chunk with its place ─▶ log: Write, Sync, the record ─▶ done
//
// Until then, the chunk stays in memory and its place is not read.
type Direct struct {
	file *directFile
	buf  []byte     // the complete chunk; with pieces, only its head
	run  *directRun // holds buf; nil: buf is on the heap
	off  int64
	next atomic.Pointer[Direct] // the chunk right behind this one in the file, or nil
	done atomic.Bool            // the chunk is on disk

	pieces [][]byte // the records of an entryChunk; they are borrowed
	room   int      // size of such a chunk in the file

	// Owned by the caller of the methods.
	written bool // the next Sync of the file covers the chunk, or an earlier one has
}

// directFile is the file of a block to which the log writes. It belongs to the
// caller of Direct's methods, one at a time.
type directFile struct {
	fs    vfs.FS
	dir   string
	name  string
	file  vfs.File // open between the first Write and the first Sync of a batch
	named bool     // its name is durable
	err   error    // the first error; later calls do nothing
}

// Write implements commitlog.Direct. It also writes the chunks that follow in the file, even if
// their references are in a later batch: one large write costs much less than several small ones.
func (d *Direct) Write() error {
	f := d.file
	if d.written {
		return nil
	}
	err := f.err
	if err == nil && f.file == nil {
		f.file, err = f.fs.Open(f.name, vfs.Write|vfs.Create|vfs.Direct)
	}
	if err == nil {
		err = d.writeRun()
	}
	if err == nil {
		return nil
	}
	if !vfs.NoRoom(err) { // otherwise the write may be tried again
		f.err = err
	}
	return fmt.Errorf("store: write %s at %d: %w", f.name, d.off, err)
}

// writeRun writes d, and as many of its neighbours as fit into one transfer.
func (d *Direct) writeRun() (err error) {
	f, count := d.file, 1
	switch {
	case d.run != nil:
		n := len(d.buf)
		for next := d.next.Load(); next != nil && next.run == d.run; next = next.next.Load() {
			n += len(next.buf)
			count++
		}
		_, err = f.file.WriteAt(d.buf[:n], d.off)
	case len(d.buf) > writeBytes:
		err = writeLarge(f.file, d.buf, d.off)
	default:
		p := writePages(0)
		defer spareWrites.Put(p)
		n := d.copyTo(p.Bytes())
		for next := d.next.Load(); next != nil && next.run == nil && n+max(len(next.buf), next.room) <= writeBytes; next = next.next.Load() {
			n += next.copyTo(p.Bytes()[n:])
			count++
		}
		_, err = f.file.WriteAt(p.Bytes()[:n], d.off)
	}
	for ; err == nil && count > 0; count-- {
		d.written = true
		d = d.next.Swap(nil)
	}
	return err
}

// copyTo copies the complete chunk, and returns its size.
func (d *Direct) copyTo(dst []byte) int {
	n := copy(dst, d.buf)
	if d.pieces == nil {
		return n
	}
	for _, piece := range d.pieces {
		n += copy(dst[n:], piece)
	}
	clear(dst[n:d.room])
	return d.room
}

// writeLarge copies b to pages and writes them, which costs less than writing b from
// the heap.
func writeLarge(f vfs.File, b []byte, off int64) error {
	p := writePages(0)
	defer spareWrites.Put(p)
	for len(b) > 0 {
		n := copy(p.Bytes(), b)
		if _, err := f.WriteAt(p.Bytes()[:n], off); err != nil {
			return err
		}
		b, off = b[n:], off+int64(n)
	}
	return nil
}

// Sync implements commitlog.Direct. The first call covers everything that was
// written to the file.
func (d *Direct) Sync() error {
	f := d.file
	if f.file != nil {
		f.sync()
	}
	if f.err != nil {
		return fmt.Errorf("store: sync %s: %w", f.name, f.err)
	}
	if d.done.Swap(true) {
		return nil
	}
	if d.run != nil {
		d.run.release(d)
	} else {
		d.buf, d.pieces = nil, nil
	}
	return nil
}

func (f *directFile) sync() {
	if f.err == nil {
		f.err = f.file.SyncData()
	}
	if f.err == nil && !f.named {
		f.err = f.fs.SyncDir(f.dir)
		f.named = true
	}
	if err := f.file.Close(); f.err == nil {
		f.err = err
	}
	f.file = nil
}

// pendingChunk is a chunk that the log is writing.
type pendingChunk struct {
	b *block
	c *chunk
}

const (
	// directFree is the free disk space that direct writes require. A direct write
	// that fails would stop the log, and so all streams.
	directFree = 256 << 20
	// directBlock is the size at which a block of such messages is sealed at the
	// latest.
	directBlock = 64 << 20
	// directLook is the number of direct bytes after which the free space is
	// checked again.
	directLook = 8 << 20
)

// directLog returns the log for writing a message of size bytes directly, or
// nil if it should go to the log as usual.
func (s *Messages) directLog(size int) DirectLog {
	log, ok := s.options.Log.(DirectLog)
	if !ok || s.full {
		return nil
	}
	if selective, ok := log.(SelectiveLog); ok && !selective.TakesDirect(size) {
		return nil
	}
	if !s.roomForDirect(size) {
		return nil
	}
	return log
}

// roomForDirect counts a direct write of size bytes, unless the disk is too full for it.
func (s *Messages) roomForDirect(size int) bool {
	s.roomy -= int64(size)
	if s.roomy < 0 {
		space, err := s.files.FS.Space()
		if err != nil || space.Free < directFree+directLook+int64(size) {
			s.roomy = 0
			return false
		}
		s.roomy = directLook
	}
	return true
}

// setDirect sets the size from which records are written directly.
func (s *Messages) setDirect() {
	if s.codec != nil && s.plain() && s.files.DirectBytes > 0 {
		s.directMin = max(s.files.DirectBytes, recordMin)
		s.sharedMin = s.options.ChunkBytes / sharedMost
	}
}

// plain reports whether chunks are neither compressed nor encrypted.
func (s *Messages) plain() bool { return s.codec.seal == nil && !s.files.Compress }

// placeDirect puts a message into a chunk of its own, which the log will write
// to the block's file, and logs a reference to it.
func (s *Messages) placeDirect(log DirectLog, b *block, m *Message, size int) {
	s.endShared()
	d := s.newDirect(b)
	p, before := place{off: d.off, stored: uint32(size)}, directBefore(s.pending, d)
	s.directMemory(d, before, int(p.room()))
	buf := d.buf
	clear(buf[chunkHead+size:])
	record, sum := appendRecordSums(buf[chunkHead:chunkHead:chunkHead+size], m, s.identity)
	p.sum = s.codec.putChunkHead(buf, kindRecords, uint32(size), b.end, address{b.id, b.generation, p.off}, sum)
	b.size += p.room()
	if before != nil {
		before.next.Store(d) // from now on the log may write d
	}
	c := &chunk{start: b.end, size: uint32(size), place: p, done: true, direct: d}
	if d.run == nil {
		c.mem = record
	}
	s.addPending(b, c)
	s.hot(b)
	if s.cached += len(c.mem); s.cached > s.files.CacheBytes {
		s.evict(nil)
	}
	head := appendReference(s.scratch.log[:0], m, b, p, s.identity)
	log.AppendDirect(logReference, head, d, len(buf))
	s.scratch.log = head[:0]
}

// newDirect returns a Direct without memory, for the end of a block's file.
func (s *Messages) newDirect(b *block) *Direct {
	s.settleDirect()
	if b.direct == nil {
		b.direct = &directFile{fs: s.files.FS, dir: s.files.Dir, name: s.path(b.fileName())}
	}
	return &Direct{file: b.direct, off: b.size}
}

// directBefore returns the last of the pending chunks if d follows it in the file, or nil.
func directBefore(pending []pendingChunk, d *Direct) *Direct {
	if n := len(pending); n > 0 {
		if last := pending[n-1].c; last.direct.file == d.file && last.place.off+last.place.room() == d.off {
			return last.direct
		}
	}
	return nil
}

// addPending adds a chunk that the log will write to a block.
func (s *Messages) addPending(b *block, c *chunk) {
	b.chunks = append(b.chunks, c)
	s.notePending(b, c)
}

// notePending counts a chunk of b that the log will write.
func (s *Messages) notePending(b *block, c *chunk) {
	s.pending = append(s.pending, pendingChunk{b, c})
	b.pending++
}

// settleDirect handles the chunks that the log has written.
func (s *Messages) settleDirect() {
	n := 0
	for n < len(s.pending) && !s.pending[n].c.isPending() {
		s.pending[n].c.direct = nil
		s.pending[n].b.pending--
		n++
	}
	if n > 0 {
		s.pending = slices.Delete(s.pending, 0, n)
	}
}

// isPending reports whether a chunk has a place but is not on disk yet.
func (c *chunk) isPending() bool { return c.direct != nil && !c.direct.done.Load() }

// blockPending reports whether the log still has to write chunks of a block.
func (s *Messages) blockPending(b *block) bool {
	s.settleDirect()
	return b.pending > 0
}

// appendRecordSums appends the record of m, see putRecord, and returns the checksum of
// all its bytes.
func appendRecordSums(dst []byte, m *Message, bind uint64) ([]byte, uint64) {
	var head [recordHead]byte
	putRecordHead(head[:], m)
	dst = append(dst, head[:]...)
	dst = append(dst, m.Subject...)
	dst = append(dst, m.Header...)
	var d xxhash.Digest
	d.Reset()
	d.Write(dst)
	for left := m.Payload; len(left) > 0; {
		const piece = 64 << 10 // small enough to be in the processor's cache when it is hashed
		n, end := min(piece, len(left)), len(dst)
		dst = append(dst, left[:n]...)
		d.Write(dst[end:])
		left = left[n:]
	}
	end := len(dst)
	dst = little.AppendUint64(dst, d.Sum64()^bind)
	d.Write(dst[end:])
	return dst, d.Sum64()
}

const referenceHead = 32

// appendReference encodes the log record for a message that was written directly.
//
// Shape, little-endian: block u32 | generation u32 | offset u64 | stored u32 | within
// u32 | sum of the chunk's head u64 | head of the record (putRecordHead) | subject |
// xxh64 of all before it u64, turned by bind. within is the offset of the record in a
// shared chunk; it is zero for logReference.
func appendReference(dst []byte, m *Message, b *block, p place, bind uint64) []byte {
	from := len(dst)
	dst = little.AppendUint32(dst, b.id)
	dst = little.AppendUint32(dst, b.generation)
	dst = little.AppendUint64(dst, uint64(p.off))
	dst = little.AppendUint32(dst, p.stored)
	dst = little.AppendUint32(dst, 0)
	dst = little.AppendUint64(dst, p.sum)
	var head [recordHead]byte
	putRecordHead(head[:], m)
	dst = append(dst, head[:]...)
	dst = append(dst, m.Subject...)
	return little.AppendUint64(dst, xxhash.Sum64(dst[from:])^bind)
}

// reference is the log record of a message that was written directly.
type reference struct {
	id, generation uint32
	place          place
	within         uint32  // offset of the record in its chunk
	size           int     // of the record
	header         bool    // there is one
	message        Message // without header and payload
}

// referenceOf decodes the output of appendReference. Errors: ErrCorrupt.
func referenceOf(kind uint8, b []byte, bind uint64) (r reference, err error) {
	end := len(b) - recordSum
	if end < referenceHead+recordHead || xxhash.Sum64(b[:end])^bind != little.Uint64(b[end:]) {
		return r, ErrCorrupt
	}
	r.id, r.generation = little.Uint32(b), little.Uint32(b[4:])
	r.place = place{off: int64(little.Uint64(b[8:])), stored: little.Uint32(b[16:]), sum: little.Uint64(b[24:])}
	head := b[referenceHead : referenceHead+recordHead]
	r.size = lengthAt(head)
	subject, header := int(little.Uint16(head[4:])), lengthAt(head[8:])
	payload := r.size - recordMin - subject - header
	fits := r.size == int(r.place.stored)
	if kind == logShared {
		r.within = little.Uint32(b[20:])
		fits = r.place.stored <= chunkBytesMax && int64(r.within)+int64(r.size) <= int64(r.place.stored)
	}
	if r.size > RecordBytesMax || !fits || header > HeaderBytesMax || payload < 0 ||
		end-referenceHead-recordHead != subject || r.place.off < 0 || r.place.off%vfs.BlockSize != 0 ||
		r.place.off > 1<<40 || !r.place.written() || r.id == 1<<32-1 {
		return r, ErrCorrupt
	}
	m := &r.message
	r.header = header > 0
	m.Flagged = little.Uint16(head[6:]) == recordFlagged
	m.TTL, m.Seq, m.Time = little.Uint32(head[12:]), Seq(little.Uint64(head[16:])), int64(little.Uint64(head[24:]))
	m.Subject = b[referenceHead+recordHead : end : end]
	if m.Seq == 0 || m.Seq >= firstStale {
		return r, ErrCorrupt
	}
	return r, nil
}

// replayReference restores a message that is in its block's file. It does not
// read the message, because that was durable before the record was. The block has
// the same id as before. Earlier messages that the log contains completely may
// now be in another block.
func (s *Messages) replayReference(r *reference) error {
	if s.disk == nil {
		return ErrCorrupt
	}
	b := s.referred(r)
	if b == nil {
		return s.replayCopy(r)
	}
	if !s.plain() {
		s.erasing[b] = true // it is not encrypted, but should be
	}
	b.size = max(b.size, r.place.off+r.place.room())
	if r.within > 0 {
		c := b.continued(r.place, r.within)
		if c == nil { // the log has lost an earlier reference
			return s.replayCopy(r)
		}
		return s.arrive(&r.message, r.size, r.header, func() { s.lengthen(c, r.size) })
	}
	return s.arrive(&r.message, r.size, r.header, func() {
		b.chunks = append(b.chunks, &chunk{start: b.end, size: uint32(r.size), place: r.place, done: true, told: true})
	})
}

// lengthen adds the next record of a chunk that is on disk.
func (s *Messages) lengthen(c *chunk, size int) {
	s.cached -= len(c.mem) // a read has kept only the earlier records
	c.size, c.mem = c.size+uint32(size), nil
}

// CheckReferences reads the messages of which the log had only references during
// the replay. It calls visit for each damaged one, with its place and the error. It
// is for a stream that was just opened.
func (s *Messages) CheckReferences(visit func(seq Seq, file string, off int64, err error)) {
	for _, b := range s.blocks {
		for _, c := range b.chunks {
			if !c.told || b.ix == nil {
				continue
			}
			slot := sort.Search(len(b.ix.offset), func(i int) bool { return b.ix.offset[i] > c.start }) - 1
			_, err := s.readChunk(nil, b, kindRecords, c.place)
			for ; err != nil && slot >= 0 && slot < b.slots && b.ix.offset[slot] < c.start+c.size; slot++ {
				if b.ix.subject[slot]&slotAbsent == 0 {
					visit(b.first+Seq(slot), s.path(b.fileName()), c.place.off, err)
				}
			}
		}
	}
}

// referred returns the block in a reference, which is the last one or a new one.
// It returns nil if that block cannot take the message.
func (s *Messages) referred(r *reference) *block {
	for i, b := range s.blocks {
		if b.id != r.id {
			continue
		}
		if i+1 < len(s.blocks) || b.sealed || b.ix == nil || b.generation != r.generation {
			b.size = max(b.size, r.place.off+r.place.room()) // later writes must go behind this chunk
			return nil
		}
		return b
	}
	if n := len(s.blocks); n > 0 {
		s.seal(s.blocks[n-1])
	}
	b := &block{id: r.id, first: r.message.Seq, ordered: true, ix: &columns{}}
	b.generation, b.tried = r.generation, r.generation
	s.nextBlock = max(s.nextBlock, r.id+1)
	s.blocks = append(s.blocks, b)
	s.due(b)
	name := b.fileName()
	s.garbage = slices.DeleteFunc(s.garbage, func(g garbage) bool { return g.name == name })
	return b
}

// replayCopy reads the message of a reference and stores it again.
func (s *Messages) replayCopy(r *reference) error {
	name := s.path(blockName(r.id, r.generation))
	f, err := s.files.FS.Open(name, 0)
	if err != nil {
		return fmt.Errorf("store: replay %d: %w", r.message.Seq, err)
	}
	defer f.Close()
	records, err := readPlace(nil, f, s.codec, kindRecords, address{r.id, r.generation, r.place.off}, r.place)
	if err != nil {
		return err
	}
	var m Message
	if len(records) != int(r.place.stored) {
		return ErrCorrupt
	}
	if err := recordOf(records[r.within:][:r.size], &m, s.identity); err != nil {
		return err
	}
	return s.insert(&m)
}
