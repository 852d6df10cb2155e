package store

import (
	"maps"
	"math"
	"slices"

	"peregrine/jetstream/store/seqset"
)

// A stream with replicas whose Log has a method Repairs does not give up a damaged message. The message stays counted,
// and its block is rewritten when all its damaged messages have a patch. Only the new block is durable: after a restart
// the damage is found again.
//
//	Scrub ─▶ wanted ─▶ Patch ─▶ readable from memory ─▶ compaction, checkpoint

// patching is the part of disk for that.
type patching struct {
	suspect    Seq // see Suspect
	wanted     seqset.Set
	patches    map[Seq][]byte // records
	patchBytes int            // of all messages that were wanted since both sets were last empty
}

// Beyond these limits, a damaged message is lost as in a stream without replicas.
const (
	patchBytesMax  = 128 << 20
	patchRecordMax = 7 << 20
)

// ScrubAround returns a round over the block that has a sequence.
func ScrubAround(seq Seq) *Scrub { return &Scrub{around: max(seq, 1), copies: true} }

// Suspect returns a sequence in the block of the last read that has failed on the owner's goroutine.
func (s *Messages) Suspect() Seq {
	if s.disk == nil {
		return 0
	}
	return s.suspect
}

func (s *Messages) repairs() bool {
	log, ok := s.options.Log.(interface{ Repairs() bool })
	return ok && log.Repairs()
}

// wantPatch notes a damaged message. It returns false if the message has to count as lost.
func (s *Messages) wantPatch(seq Seq, size int) bool {
	if !s.repairs() {
		return false
	}
	if s.patches[seq] != nil || s.wanted.Contains(uint64(seq)) {
		return true
	}
	if size > patchRecordMax || s.patchBytes+size > patchBytesMax {
		return false
	}
	s.patchBytes += size
	s.wanted.Add(uint64(seq), uint64(seq))
	return true
}

// Wants reports whether a message is known to be damaged, and has no patch.
func (s *Messages) Wants(seq Seq) bool {
	return s.disk != nil && s.wanted.Contains(uint64(seq)) && s.exists(seq)
}

func (s *Messages) exists(seq Seq) bool {
	return seq >= s.first && seq <= s.last && !s.deleted.Contains(uint64(seq))
}

// Wanted returns the first n messages that need a patch, from a sequence on.
func (s *Messages) Wanted(from Seq, n int) (list []Seq) {
	if s.disk == nil || s.patchBytes == 0 {
		return nil
	}
	var removed []Seq
	s.wanted.Each(uint64(from), math.MaxInt64, func(r seqset.Range) bool {
		for seq := max(Seq(r.First), from); seq <= Seq(r.Last) && len(list) < n; seq++ {
			if s.exists(seq) {
				list = append(list, seq)
			} else {
				removed = append(removed, seq)
			}
		}
		return len(list) < n
	})
	for _, seq := range removed {
		s.wanted.Remove(uint64(seq), uint64(seq))
		s.waste, s.stale = true, true
	}
	if len(list) == 0 {
		s.dropPatches(func(seq Seq) bool { return !s.exists(seq) })
	}
	return list
}

func (s *Messages) dropPatches(which func(Seq) bool) {
	maps.DeleteFunc(s.patches, func(seq Seq, _ []byte) bool { return which(seq) })
	if len(s.patches) == 0 && s.wanted.Len() == 0 {
		s.patches, s.patchBytes = nil, 0
	}
}

// AppendPatch appends a message to dst, in the form for Messages.Patch.
func AppendPatch(dst []byte, m *Message) []byte {
	from, size := len(dst), recordSize(m)
	dst = slices.Grow(dst, size)[:from+size]
	putRecord(dst[from:], m, 0)
	return dst
}

// ReadPatch reads the first of some results of AppendPatch into m, which borrows it, and returns its size. Errors: ErrCorrupt.
func ReadPatch(records []byte, m *Message) (size int, err error) {
	size = recordLen(records)
	return size, recordOf(records[:size], m, 0)
}

// Patch takes the wanted messages among some results of AppendPatch, and returns their number. The caller makes sure
// that both replicas have the same messages under these sequences. Errors: ErrCorrupt.
func (s *Messages) Patch(records []byte) (taken int, err error) {
	var m Message
	for len(records) > 0 {
		n, err := ReadPatch(records, &m)
		if err != nil {
			return taken, err
		}
		if records = records[n:]; !s.Wants(m.Seq) {
			continue
		}
		b, slot, err := s.locate(m.Seq)
		if err != nil {
			return taken, err
		}
		if from, to := b.record(slot); int(to-from) != n || b.nameOf(slot) != string(m.Subject) {
			return taken, ErrCorrupt
		}
		if s.patches == nil {
			s.patches = map[Seq][]byte{}
		}
		s.patches[m.Seq] = make([]byte, n)
		putRecord(s.patches[m.Seq], &m, s.identity)
		s.wanted.Remove(uint64(m.Seq), uint64(m.Seq))
		s.waste, s.stale, taken = true, true, taken+1
	}
	return taken, nil
}

// patch returns the record that replaces a damaged one, or nil.
func (s *Messages) patch(b *block, slot int) []byte {
	if s.disk == nil || !b.heal {
		return nil
	}
	return s.patches[b.first+Seq(slot)]
}

// awaitsPatch reports whether a block cannot be rewritten yet.
func (s *Messages) awaitsPatch(b *block) bool {
	return b.heal && s.wanted.CountIn(uint64(b.first), uint64(b.next())-1) > 0
}
