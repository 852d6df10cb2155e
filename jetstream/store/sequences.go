package store

import "peregrine/jetstream/store/seqset"

// sequences records which sequences of a stream have a message. Each one from first to last is either counted in msgs, or is
// in deleted (I4).
type sequences struct {
	first    Seq // oldest message; last+1 if the stream is empty
	last     Seq
	started  bool // a message was stored, skipped or removed
	lastTime int64
	msgs     uint64
	bytes    uint64     // reported sizes
	deleted  seqset.Set // missing sequences between first and last
}

// consistent reports whether the counts satisfy I4.
func (s *sequences) consistent() bool { return uint64(s.last+1-s.first) == s.msgs+s.deleted.Len() }

// Bounds returns the sequences of the first and the last message. If the stream is
// empty, first is last+1.
func (s *sequences) Bounds() (first, last Seq) { return s.first, s.last }

// Held returns the number of messages and their reported sizes, as State does.
func (s *sequences) Held() (msgs, bytes uint64) { return s.msgs, s.bytes }

// LastTime returns the time of the last stored message in Unix nanoseconds, or 0.
func (s *sequences) LastTime() int64 { return s.lastTime }

// Deleted calls visit for each missing range between the first and the last
// message, in order, until visit returns false.
func (s *sequences) Deleted(visit func(first, last Seq) bool) {
	s.deleted.Each(0, uint64(s.last), func(r seqset.Range) bool {
		return visit(Seq(r.First), Seq(r.Last))
	})
}

func (s *sequences) exists(seq Seq) bool {
	return seq >= s.first && seq <= s.last && !s.deleted.Contains(uint64(seq))
}

// pass moves last up to seq. The sequences in between are missing.
func (s *sequences) pass(seq Seq) {
	if seq <= s.last {
		return
	}
	if s.msgs > 0 {
		s.deleted.Add(uint64(s.last)+1, uint64(seq))
	}
	s.last, s.started = seq, true
	if s.msgs == 0 {
		s.first = s.last + 1
	}
}

// add records a new message of a reported size. It must follow the last sequence directly, see pass.
func (s *sequences) add(m *Message, size uint64) {
	s.last = m.Seq
	s.lastTime = m.Time
	s.started = true
	if s.msgs == 0 {
		s.first = m.Seq
	}
	s.msgs++
	s.bytes += size
}

// markMissing records that the message seq no longer exists. The caller has subtracted it from msgs and bytes.
func (s *sequences) markMissing(seq Seq) {
	s.started = true
	switch {
	case s.msgs == 0:
		s.first = s.last + 1
		s.deleted.Clear()
	case seq == s.first:
		s.first = Seq(s.deleted.NextAbsent(uint64(seq) + 1))
		s.deleted.DropBelow(uint64(s.first))
	default:
		s.deleted.Add(uint64(seq), uint64(seq))
	}
}
