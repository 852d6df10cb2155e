package engine

import (
	"errors"
	"fmt"

	"peregrine/jetstream/commitlog"
	"peregrine/raft"
)

// replay takes a record of the commit log or of a tail.
func (g *Group) replay(kind commitlog.Kind, data []byte) {
	switch c := g.content; {
	case c.err != nil:
	case kind == kindRaftShort:
		g.replayShort(data)
	case kind != kindRaft && kind != kindRaftErase:
		c.err = fmt.Errorf("%w: a log record of kind %d", ErrVersion, kind)
	default:
		g.recovery.Record(data)
	}
}

// logDamaged reports a damaged range of the log that the checkpoint may not cover.
func (g *Group) logDamaged() {
	if c := g.content; c.err != nil { // its records were not followed, so nothing can prove them complete
		c.err = lostState(fmt.Errorf("the log is damaged, and: %w", c.err))
	}
	g.recovery.Damage()
}

// recovered applies the last committed entries, and returns the reason why the replica cannot start.
func (g *Group) recovered() error {
	c := g.content
	if c.err != nil && c.damage == nil && !errors.Is(failure(c.err), raft.ErrLostState) {
		return c.err
	}
	err := g.recovery.Finish()
	switch {
	case c.damage != nil:
		return lostState(fmt.Errorf("engine: group %d: %w", g.spec.Group, c.damage))
	case c.err != nil:
		return failure(c.err)
	case errors.Is(err, raft.ErrNoState):
		return nil
	}
	return err
}
