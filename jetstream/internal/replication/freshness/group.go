package freshness

import (
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/transport/watermarks"
	"peregrine/raft"
)

// group has the methods of engine.Group that a Guard uses.
type group interface {
	// Raft returns nil while the group has no replica of raft.
	Raft() raftReplica
	Committed() bool
	Readable() bool
	HasMessagesAt(raft.Index) bool
}

// raftReplica has the methods of raft.Replica that a Guard uses.
type raftReplica interface {
	watermarks.Follower
	Leader() raft.ReplicaID
	Horizon() raft.Index
	Tip() raft.Index
	Quorum(heard func(raft.ServerID) bool) bool
	Confirms(raft.Witness) bool
	AskCommit(number uint64)
	Answered() uint64
}

type engineGroup struct{ *engine.Group }

func (g engineGroup) Raft() raftReplica {
	if r := g.Group.Raft(); r != nil {
		return r
	}
	return nil
}

// SetGroup follows the opening of the replica's group.
func (g *Guard) SetGroup(opened *engine.Group) { g.group = engineGroup{opened} }
