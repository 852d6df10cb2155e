package store

import (
	"errors"
	"fmt"

	"peregrine/internal/base/invariant"
	"peregrine/jetstream/store/internal/format"
)

// These assertions run in every build, and a failed one stops the stream. invariants.go has the costly ones.

// failf stops the stream because it violates an invariant of doc.go.
func (s *blockStore) failf(number int, text string, args ...any) error {
	return s.stop(invariant.Failf("store: invariant I%d: %s", number, fmt.Sprintf(text, args...)))
}

// assertSequences checks that each sequence from the first to the last is either stored or missing (I4). It runs before the
// sequences determine a log record or the content of a file.
func (s *Writer) assertSequences() error {
	if s.consistent() {
		return nil
	}
	return s.failSequences()
}

func (s *Writer) failSequences() error {
	return s.failf(4, "the sequences %d to %d have %d stored and %d missing messages", s.first, s.last, s.msgs, s.deleted.Len())
}

// assertCapturable runs before a checkpoint or a partial state captures the stream. That state must not contain a part of a batch
// (I8), and must not remove the file of one of its blocks (I3, I6).
func (cp *Checkpointer) assertCapturable() error {
	s := cp.stream
	if s.batch.last != 0 {
		return s.failf(8, "a checkpoint begins at %d within the batch %d to %d", s.last, s.batch.first, s.batch.last)
	}
	unneeded := map[format.File]bool{}
	for _, g := range s.blockFiles.unneeded() {
		unneeded[g.file] = true
	}
	for _, b := range s.blocks {
		if unneeded[b.key()] {
			return s.failf(6, "%s is both a block and garbage", b.key().Name())
		}
	}
	return nil
}

// assertCommitted runs before the state of a checkpoint is written. The log must have committed its position (I2).
func (cp *Checkpointer) assertCommitted(c *checkpoint) error {
	if log := cp.stream.options.Log; log != nil && log.Committed() < c.position {
		return cp.stream.failf(2, "a checkpoint at %d, but the log has committed %d", c.position, log.Committed())
	}
	return nil
}

// reportAssertion tells the log if a failed assertion has stopped the stream. The owner would not notice otherwise, because
// the stream has logged no record and returned no job.
func (s *blockStore) reportAssertion(err error) {
	if log := s.options.Log; log != nil && errors.Is(err, invariant.ErrFailed) {
		log.AssertionFailed(err)
	}
}
