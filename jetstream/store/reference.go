package store

import (
	"fmt"
	"sort"

	"peregrine/jetstream/store/internal/format"
)

// replayReference restores a message that is in its block's file. It does not
// read the message, because that was durable before the record was. The block has
// the same id as before. Earlier messages that the log contains completely may
// now be in another block.
func (re *replayer) replayReference(r *format.Reference) error {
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
	s.blockFiles.takeUpTo(b, r.Place.End())
	if r.Within > 0 {
		c := b.continued(r.Place, r.Within)
		if c == nil { // the log has lost an earlier reference
			return re.replayCopy(r)
		}
		return s.addMessage(&r.Message, r.Size, r.Header, func() { s.cache.growChunk(c, r.Size) })
	}
	return s.addMessage(&r.Message, r.Size, r.Header, func() {
		b.chunks = append(b.chunks, &chunk{start: b.end, size: uint32(r.Size), place: r.Place, done: true, told: true})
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
func (re *replayer) referred(r *format.Reference) *block {
	s := re.stream
	for i, b := range s.blocks {
		if b.id != r.File.Block {
			continue
		}
		if i+1 < len(s.blocks) || b.sealed || b.ix == nil || b.generation != r.File.Generation {
			s.blockFiles.takeUpTo(b, r.Place.End()) // later writes must go behind this chunk
			return nil
		}
		return b
	}
	if n := len(s.blocks); n > 0 {
		s.seal(s.blocks[n-1])
	}
	b := &block{id: r.File.Block, first: r.Message.Seq, ordered: true, ix: &columns{}}
	b.generation, b.tried = r.File.Generation, r.File.Generation
	s.nextBlock = max(s.nextBlock, r.File.Block+1)
	s.blocks = append(s.blocks, b)
	s.flusher.due(b)
	s.blockFiles.revive(b.key())
	return b
}

// replayCopy reads the message of a reference and stores it again.
func (re *replayer) replayCopy(r *format.Reference) error {
	s := re.stream
	file := r.File
	f, err := s.blockFiles.source.open(file, 0)
	if err != nil {
		return fmt.Errorf("store: replay %d: %w", r.Message.Seq, err)
	}
	defer f.Close()
	records, err := readAtPosition(nil, f, s.codec, format.KindRecords, file.At(r.Place.Off), r.Place)
	if err != nil {
		return err
	}
	var m Message
	if len(records) != int(r.Place.Stored) {
		return ErrCorrupt
	}
	if err := format.RecordOf(records[r.Within:][:r.Size], &m, s.identity); err != nil {
		return err
	}
	return s.insert(&m)
}
