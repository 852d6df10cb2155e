package stream

import (
	"peregrine/codec"
	"peregrine/jetstream/api"
)

// InOpenBatch reports whether a header names an atomic batch that waits for its commit.
func (s *Stream) InOpenBatch(header []byte) bool { return s.openBatch(header) != nil }

func (s *Stream) openBatch(header []byte) *atomicBatch {
	id := codec.HeaderGet(header, api.HeaderBatchID.String())
	for _, b := range s.batches.atomic {
		if b.id == string(id) {
			return b
		}
	}
	return nil
}

// Rebuffer gives a new leader the open atomic batches of its predecessor. If staged is set, m joins its batch; otherwise that batch
// has ended with m. Rebuffer stores nothing and has no effects. A batch that lacks a message fails at its commit.
func (s *Stream) Rebuffer(m *Message, buffered bool, now int64) {
	var unused Effects
	s.read(m.Header)
	switch {
	case !s.header.Has(api.HeaderBatchID):
	case buffered && !s.header.Has(api.HeaderBatchCommit):
		s.publishAtomic(m, now, &unused)
	case s.InOpenBatch(m.Header):
		_ = s.dropBatch(s.openBatch(m.Header), "", &unused, nil)
	}
}
