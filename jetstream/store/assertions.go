package store

import (
	"errors"

	"peregrine/internal/base/invariant"
)

// assertSequences checks that each sequence from the first to the last is either stored or missing (I4), and otherwise stops
// the stream. It runs in every build, before the sequences determine a log record or the content of a file.
func (s *Writer) assertSequences() error {
	if s.consistent() {
		return nil
	}
	return s.failSequences()
}

func (s *Writer) failSequences() error {
	return s.stop(invariant.Failf("the sequences %d to %d have %d stored and %d missing messages", s.first, s.last, s.msgs, s.deleted.Len()))
}

// reportAssertion tells the log if a failed assertion has stopped the stream. The owner would not notice otherwise, because
// the stream has logged no record and returned no job.
func (s *blockStore) reportAssertion(err error) {
	if log := s.options.Log; log != nil && errors.Is(err, invariant.ErrFailed) {
		log.AssertionFailed(err)
	}
}
