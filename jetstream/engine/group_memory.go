package engine

import (
	"errors"
	"fmt"

	"peregrine/internal/base/memory"
	"peregrine/jetstream/store"
)

// While a server is down, its peers may accept more than fits into its memory. Its replicas then lag, as they do on a full disk:
// they decline entries with messages, and abort a snapshot that uses up Options.Headroom. The next attempt waits until the stream
// has shrunk or there is more memory. A replica whose own outdated content is in the way is replaced by an empty one.

// ErrNoMemory is in the error of a replica that has stopped to make room for its successor.
var ErrNoMemory = errors.New("the server has no memory for more replicated messages")

// snapshotMemory describes the last snapshot that a follower has admitted.
type snapshotMemory struct {
	last     store.Seq
	total    uint64
	headroom int64
	failed   bool
}

// lacksMemory reports whether the follower must not grow.
func (g *Group) lacksMemory() bool {
	_, exempt := g.app.(usesReserve)
	return !exempt && g.host.headroom() < 0
}

// admitToMemory is the part of AdmitSnapshot that concerns memory.
func (g *Group) admitToMemory(last store.Seq, incoming, total uint64) error {
	m := &g.room.memory
	headroom := g.host.headroom()
	unchanged := m.failed && total > m.total-m.total/16 && headroom-headroom/8 <= m.headroom
	if incoming == 0 || (!unchanged && !g.lacksMemory()) {
		*m = snapshotMemory{last: last, total: total, headroom: headroom}
		return nil
	}
	_, held := g.stream.Messages.Held()
	valid := total - min(incoming, total)
	if valid < held-held/8 && g.snapshotInstall == nil && g.Committed() && !g.stream.paused() && g.usesMuchMemory() && g.raft.Superseded() {
		g.Stop(lostState(fmt.Errorf("%w, beside those that the stream has removed", ErrNoMemory)))
	}
	return ErrNoRoom
}

// usesMuchMemory reports whether the replica has at least a 16th of the memory that all replicas cannot give back.
func (g *Group) usesMuchMemory() bool {
	subjects, deadlines := g.stream.Messages.Indexes()
	own := int64(subjects + deadlines)
	if g.InMemory() {
		own = g.stream.Messages.Resident()
	}
	all := g.host.pool(memory.MemoryStreams).Used() + g.host.pool(memory.StreamState).Used()
	return own >= max(all/16, memory.Portion)
}

// fitsMemory is the part of SnapshotFits that concerns memory.
func (g *Group) fitsMemory() bool {
	m := &g.room.memory
	if !g.lacksMemory() {
		return true
	}
	if _, last := g.stream.Messages.Bounds(); last == m.last { // the rest has the consumers
		return true
	}
	g.host.logf("engine: group %d lags: %v (see docs/operations.md#memory-is-full)", g.spec.Group, ErrNoMemory)
	m.failed = true
	g.partialInvalid = true
	return false
}

// countMessages counts what an install has added to an in-memory stream. The application takes over in GroupApp.Replaced.
func (in *Intake) countMessages() {
	if g := in.group; g.InMemory() {
		in.added.Set(max(g.stream.Messages.Resident()-in.resident, 0))
	}
}
