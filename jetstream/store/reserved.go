package store

import "slices"

// A follower writes the messages of an entry before it knows whether they are committed, see entry.go. Their chunks have reserved
// places, at the end of the last block or in a planned block. A planned block has an id and a file, and joins the stream with its
// first message.
//
// A replayed message takes its place if its sum is the expected one, and if the block can take it. Otherwise it is stored as
// usual, and the place stays unused. So a reservation changes only what is written, and never the content of the stream.

// reservations is the part of a replica for that.
type reservations struct {
	records []reservedRecord // by sequence
	planned []*block         // oldest first; each has records
	newest  *Direct          // of all entries, also those of a leader; nil: none
}

// reservedRecord is a message that has a place, and is not a part of the stream yet.
type reservedRecord struct {
	b          *block
	generation uint32
	place      place
	within     uint32
	seq        Seq
	sum        uint64 // of the record in this stream
}

func (s *Messages) reservations() *reservations {
	if s.reserved == nil {
		s.reserved = &reservations{}
	}
	return s.reserved
}

// hasReserved reports whether messages have reserved places.
func (s *Messages) hasReserved() bool { return s.reserved != nil && len(s.reserved.records) > 0 }

// reserve makes chunks of the records of an entry, which the store with the identity from has made.
func (s *Messages) reserve(entry []byte, records []entryRecord, from uint64) (chunks []entryChunk) {
	pieces, sums := make([][]byte, 0, 2*len(records)), make([]byte, 0, recordSum*len(records))
	for len(records) > 0 {
		n, size, first := 0, 0, len(pieces)
		for ; n < len(records) && (n == 0 || size+records[n].size <= min(s.options.ChunkBytes, directEntryMax)); n++ {
			r := &records[n]
			record := entry[r.at:][:r.size]
			r.sum = sumOf(record) ^ from ^ s.identity
			sums = little.AppendUint64(sums, r.sum)
			pieces = append(pieces, record[:r.size-recordSum], sums[len(sums)-recordSum:])
			r.within, size = uint32(size), size+r.size
		}
		c := entryChunk{b: s.blockToReserve(size), records: records[:n]}
		c.direct, c.place = s.directOf(c.b, pieces[first:], 0)
		for _, r := range c.records {
			s.await(reservedRecord{c.b, c.b.generation, c.place, r.within, recordSeq(entry[r.at:]), r.sum})
		}
		chunks, records = append(chunks, c), records[n:]
	}
	return chunks
}

// blockToReserve returns the block whose file gets the next chunk, which has size bytes.
func (s *Messages) blockToReserve(size int) *block {
	r := s.reservations()
	var b *block
	if n := len(r.planned); n > 0 {
		b = r.planned[n-1]
	} else if n := len(s.blocks); n > 0 {
		b = s.blocks[n-1]
	}
	if b != nil && !b.sealed && b.ix != nil && max(b.size, int64(b.end))+int64(size) <= int64(s.blockBytes(s.options.BlockBytes)) {
		return b
	}
	s.nextBlock++
	return s.plan(s.nextBlock-1, 0)
}

func (s *Messages) plan(id, generation uint32) *block {
	b := &block{id: id, ordered: true, ix: &columns{}}
	b.generation, b.tried = generation, generation
	r := s.reservations()
	r.planned = append(r.planned, b)
	return b
}

// claim keeps later writes away from a chunk that the log refers to. It returns the block that may get the chunk's
// messages, or nil.
func (s *Messages) claim(at address, p place) (b *block) {
	hasID := func(b *block) bool { return b.id == at.block }
	name, planned := blockName(at.block, at.generation), s.reservations().planned
	if i := slices.IndexFunc(planned, hasID); i >= 0 {
		b = planned[i]
	}
	for i := len(s.blocks) - 1; i >= 0 && b == nil; i-- {
		if hasID(s.blocks[i]) {
			b = s.blocks[i]
		}
	}
	if i := slices.IndexFunc(s.garbage, (garbage{name: name}).sameFile); b == nil && i >= 0 && s.garbage[i].size == 0 && s.plain() {
		s.garbage = slices.Delete(s.garbage, i, i+1) // an earlier run has left it, so no block of this run had its id
		b = s.plan(at.block, at.generation)
	}
	if b == nil || b.generation != at.generation {
		return nil
	}
	b.size = max(b.size, p.off+p.room())
	return b
}

// await adds a reservation. It replaces those from its sequence on, which belong to an entry that raft has overwritten.
func (s *Messages) await(next reservedRecord) {
	r := s.reservations()
	replaces := s.giveUpFrom(next.seq)
	if r.records = append(r.records, next); replaces {
		s.dropUnneededPlans()
	}
}

// giveUpFrom ends the reservations from a sequence on, and reports whether there were any.
func (s *Messages) giveUpFrom(seq Seq) (some bool) {
	r := s.reserved
	for n := len(r.records); n > 0 && r.records[n-1].seq >= seq; n-- {
		s.leaveUnused(&r.records[n-1])
		r.records, some = r.records[:n-1], true
	}
	return some
}

// dropReserved ends all reservations.
func (s *Messages) dropReserved() {
	if s.reserved != nil {
		s.giveUpFrom(0)
		s.dropUnneededPlans()
	}
}

// leaveUnused notes that a file has a copy of a message which no block knows. An erasure must reach that copy, too.
func (s *Messages) leaveUnused(r *reservedRecord) {
	if !r.b.gone && r.b.generation == r.generation {
		s.erased[r.b] = true
	} else if i := slices.IndexFunc(s.garbage, (garbage{name: blockName(r.b.id, r.generation)}).sameFile); i >= 0 {
		s.garbage[i].wipe = true
	}
}

// dropUnneededPlans turns the files of planned blocks without reservations into garbage.
func (s *Messages) dropUnneededPlans() {
	r := s.reserved
	r.planned = slices.DeleteFunc(r.planned, func(b *block) bool {
		if s.expects(b) {
			return false
		}
		s.discard(b)
		return true
	})
	if len(r.records) == 0 {
		r.records = nil
	}
}

// expects reports whether a block has reserved places.
func (s *Messages) expects(b *block) bool {
	return s.reserved != nil && slices.ContainsFunc(s.reserved.records, func(r reservedRecord) bool { return r.b == b })
}

// takeReserved is blockFor for a message that has a reserved place. For any other message it returns nil.
func (s *Messages) takeReserved(seq Seq, size int) (b *block) {
	r, passed := s.reserved, false
	for ; b == nil && len(r.records) > 0 && r.records[0].seq <= seq; r.records = r.records[1:] {
		next := &r.records[0]
		if next.seq == seq && s.encoded != nil && sumOf(s.encoded)^s.rebind == next.sum && s.occupy(next, size) {
			b = next.b
		} else {
			s.leaveUnused(next)
			passed = true
		}
	}
	if passed || len(r.records) == 0 {
		s.dropUnneededPlans()
	}
	return b
}

// occupy adds a record to its block, unless that is impossible. The chunk is on disk, because its entry is.
func (s *Messages) occupy(r *reservedRecord, size int) bool {
	b, n := r.b, len(s.blocks)
	if i := slices.Index(s.reserved.planned, b); i >= 0 && r.within == 0 {
		if n > 0 {
			s.seal(s.blocks[n-1])
		}
		b.first, s.blocks, s.columnsOf = r.seq, append(s.blocks, b), blockMark{}
		s.reserved.planned = slices.Delete(s.reserved.planned, i, i+1)
		s.due(b)
	} else if n == 0 || s.blocks[n-1] != b || b.generation != r.generation || !b.takes(r.seq) || !s.plain() {
		return false
	}
	if r.within == 0 {
		b.chunks = append(b.chunks, &chunk{start: b.end, size: uint32(size), place: r.place, done: true})
	} else if c := b.continued(r.place, r.within); c != nil {
		s.lengthen(c, size)
	} else {
		return false
	}
	b.fill(r.seq)
	return true
}

// plannedFiles returns the files of planned blocks. For a checkpoint they are garbage, unless the log refers to them.
func (s *Messages) plannedFiles() (list []garbage) {
	if s.reserved != nil {
		for _, b := range s.reserved.planned {
			list = append(list, garbage{name: b.fileName(), wipe: true})
		}
	}
	return list
}

// newestOfEntries returns the last chunk of an entry that the log was given, or nil.
func (s *Messages) newestOfEntries() *Direct {
	if s.reserved == nil {
		return nil
	}
	return s.reserved.newest
}
