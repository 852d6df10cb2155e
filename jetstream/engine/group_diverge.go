package engine

import (
	"errors"
	"fmt"

	"peregrine/jetstream/store"
	"peregrine/raft"
)

// A group can forget committed entries if one of its servers returns on a backup. Raft notices a replica that still has
// them by the terms of entries. It cannot do so for a snapshot, or if the group has used a term twice. The content shows those.

// errFigures means that the messages of the replica differ from the leader's.
var errFigures = fmt.Errorf("%w", ErrCorrupt)

// author names the store that has written the entries of a term.
type author struct {
	term     raft.Term
	identity uint64
}

// checkAuthor returns an error if the last entry has the term of this one, but comes from another leader.
func (c *groupContent) checkAuthor(term raft.Term, series []byte) error {
	if len(series) < 8 {
		return nil
	}
	before := c.author
	if c.author = (author{term, little.Uint64(series)}); c.live && before.term == term && before != c.author {
		return fmt.Errorf("term %d has had two leaders: %w", term, store.ErrDiverged)
	}
	return nil
}

// contradicts reports whether the error of an entry or a snapshot shows another history than that of the replica.
func contradicts(err error) bool {
	return errors.Is(err, store.ErrDiverged) || errors.Is(err, errFigures)
}

// diverge makes raft record a contradiction, and returns the error with which the group has to stop.
func (g *Group) diverge(cause error) error {
	g.raft.Diverge(cause.Error())
	return fmt.Errorf("%w: %w", raft.ErrDiverged, cause)
}
