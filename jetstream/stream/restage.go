package stream

import (
	"peregrine/codec"
	"peregrine/jetstream/api"
)

// IsOpen reports whether a header names an atomic batch that waits for its commit.
func (bs *Batches) IsOpen(header []byte) bool { return bs.find(batchID(header)) != nil }

func batchID(header []byte) []byte { return codec.HeaderGet(header, api.HeaderBatchID.String()) }

func (bs *Batches) find(id []byte) *atomicBatch {
	for _, b := range bs.atomic {
		if b.id == string(id) {
			return b
		}
	}
	return nil
}

// Rebuffer gives a new leader the open atomic batches of its predecessor. If buffered is set, m joins its batch; otherwise that batch
// has ended with m. Rebuffer stores nothing and has no effects. A batch that lacks a message fails at its commit.
func (s *Stream) Rebuffer(m *Message, buffered bool, now int64) {
	var unused Effects
	s.decider.read(m.Header)
	switch {
	case !s.decider.header.Has(api.HeaderBatchID):
	case buffered && !s.decider.header.Has(api.HeaderBatchCommit):
		s.publishAtomic(m, now, &unused)
	case s.batches.IsOpen(m.Header):
		_ = s.batches.drop(s.batches.find(batchID(m.Header)), "", &unused, nil)
	}
}
