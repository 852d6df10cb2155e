package store

import (
	"fmt"
	"sort"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/vfs"
	"peregrine/jetstream/store/internal/format"
)

const referenceHead = 32

// appendReference encodes the log record for a message that was written directly.
//
// Shape, little-endian: block u32 | generation u32 | offset u64 | stored u32 | within
// u32 | sum of the chunk's head u64 | head of the record (putRecordHead) | subject |
// xxh64 of all before it u64, turned by bind. within is the offset of the record in a
// shared chunk; it is zero for logReference.
func appendReference(dst []byte, m *Message, b *block, p format.Place, bind uint64) []byte {
	from := len(dst)
	dst = little.AppendUint32(dst, b.id)
	dst = little.AppendUint32(dst, b.generation)
	dst = little.AppendUint64(dst, uint64(p.Off))
	dst = little.AppendUint32(dst, p.Stored)
	dst = little.AppendUint32(dst, 0)
	dst = little.AppendUint64(dst, p.Sum)
	var head [recordHead]byte
	putRecordHead(head[:], m)
	dst = append(dst, head[:]...)
	dst = append(dst, m.Subject...)
	return little.AppendUint64(dst, xxhash.Sum64(dst[from:])^bind)
}

// reference is the log record of a message that was written directly.
type reference struct {
	id, generation uint32
	position       format.Place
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
	r.position = format.Place{Off: int64(little.Uint64(b[8:])), Stored: little.Uint32(b[16:]), Sum: little.Uint64(b[24:])}
	head := b[referenceHead : referenceHead+recordHead]
	r.size = lengthAt(head)
	subject, header := int(little.Uint16(head[4:])), lengthAt(head[8:])
	payload := r.size - recordMin - subject - header
	fits := r.size == int(r.position.Stored)
	if kind == logShared {
		r.within = little.Uint32(b[20:])
		fits = r.position.Stored <= format.ChunkBytesMax && int64(r.within)+int64(r.size) <= int64(r.position.Stored)
	}
	if r.size > RecordBytesMax || !fits || header > HeaderBytesMax || payload < 0 ||
		end-referenceHead-recordHead != subject || r.position.Off < 0 || r.position.Off%vfs.BlockSize != 0 ||
		r.position.Off > 1<<40 || !r.position.Written() || r.id == 1<<32-1 {
		return r, ErrCorrupt
	}
	m := &r.message
	r.header = header > 0
	m.Flagged = little.Uint16(head[6:]) == recordFlagged
	m.TTL = little.Uint32(head[12:])
	m.Seq = Seq(little.Uint64(head[16:]))
	m.Time = int64(little.Uint64(head[24:]))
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
func (re *replayer) replayReference(r *reference) error {
	s := re.stream
	if s.disk == nil {
		return ErrCorrupt
	}
	b := re.referred(r)
	if b == nil {
		return re.replayCopy(r)
	}
	if !s.plain() {
		s.blockFiles.markErasing(b) // it is not encrypted, but should be
	}
	s.blockFiles.takeUpTo(b, r.position.End())
	if r.within > 0 {
		c := b.continued(r.position, r.within)
		if c == nil { // the log has lost an earlier reference
			return re.replayCopy(r)
		}
		return s.addMessage(&r.message, r.size, r.header, func() { s.cache.growChunk(c, r.size) })
	}
	return s.addMessage(&r.message, r.size, r.header, func() {
		b.chunks = append(b.chunks, &chunk{start: b.end, size: uint32(r.size), place: r.position, done: true, told: true})
	})
}

// growChunk adds the next record of a chunk that is on disk.
func (cc *chunkCache) growChunk(c *chunk, size int) {
	cc.forget(c) // a read has kept only the earlier records
	c.size += uint32(size)
	c.mem = nil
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
			slot := sort.Search(len(b.ix.Offset), func(i int) bool { return b.ix.Offset[i] > c.start }) - 1
			_, err := s.readChunk(nil, b, format.KindRecords, c.place)
			s.blockFiles.release(b)
			for ; err != nil && slot >= 0 && slot < b.slots && b.ix.Offset[slot] < c.start+c.size; slot++ {
				if b.ix.Subject[slot]&format.SlotAbsent == 0 {
					visit(b.first+Seq(slot), s.blockFiles.path(b), c.place.Off, err)
				}
			}
		}
	}
}

// referred returns the block in a reference, which is the last one or a new one.
// It returns nil if that block cannot take the message.
func (re *replayer) referred(r *reference) *block {
	s := re.stream
	for i, b := range s.blocks {
		if b.id != r.id {
			continue
		}
		if i+1 < len(s.blocks) || b.sealed || b.ix == nil || b.generation != r.generation {
			s.blockFiles.takeUpTo(b, r.position.End()) // later writes must go behind this chunk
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
	s.flusher.due(b)
	s.blockFiles.revive(b.key())
	return b
}

// replayCopy reads the message of a reference and stores it again.
func (re *replayer) replayCopy(r *reference) error {
	s := re.stream
	file := format.File{Block: r.id, Generation: r.generation}
	f, err := s.blockFiles.source.open(file, 0)
	if err != nil {
		return fmt.Errorf("store: replay %d: %w", r.message.Seq, err)
	}
	defer f.Close()
	records, err := readAtPosition(nil, f, s.codec, format.KindRecords, file.At(r.position.Off), r.position)
	if err != nil {
		return err
	}
	var m Message
	if len(records) != int(r.position.Stored) {
		return ErrCorrupt
	}
	if err := recordOf(records[r.within:][:r.size], &m, s.identity); err != nil {
		return err
	}
	return s.insert(&m)
}
