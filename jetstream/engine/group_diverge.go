package engine

import (
	"errors"
	"fmt"

	"peregrine/jetstream/store"
	"peregrine/raft"
)

// A group can forget committed entries if one of its servers is restored from a backup. Raft uses entry terms to detect a
// replica that still has those entries. That does not work for a snapshot, or if the group has used a term twice. Those
// cases are detected from the content.

// errFigures means that the messages of the replica differ from the leader's.
var errFigures = fmt.Errorf("%w", ErrCorrupt)

// author names the store that has written the entries of a term.
type author struct {
	term     raft.Term
	identity uint64
}

// checkAuthor returns an error if the last entry has the term of this one, but comes from another leader.
func (c *groupContent) checkAuthor(term raft.Term, packed []byte) error {
	if len(packed) < 8 {
		return nil
	}
	before := c.author
	if c.author = (author{term, little.Uint64(packed)}); c.live && before.term == term && before != c.author {
		return fmt.Errorf("term %d has had two leaders: %w", term, store.ErrDiverged)
	}
	return nil
}

// contradicts reports whether the error of an entry or a snapshot reveals a history that differs from the replica's.
func contradicts(err error) bool {
	return errors.Is(err, store.ErrDiverged) || errors.Is(err, errFigures)
}

// diverge makes raft record a contradiction, and returns the error with which the group has to stop.
func (g *Group) diverge(cause error) error {
	g.raft.Diverge(cause.Error())
	return fmt.Errorf("%w: %w", raft.ErrDiverged, cause)
}
