package legacy

import (
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/replication/legacy/dedup"
	"peregrine/jetstream/internal/replication/legacy/gate"
	"peregrine/jetstream/internal/replication/legacy/handover"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// Gate is the part on the publisher's server, see package gate.
type Gate interface {
	peers.Gate
	PeerLost()
	Waits() bool
}

// NewGate is gate.New.
func NewGate(env *port.Env, clock func() time.Duration, view *assignment.View) Gate {
	return gate.New(env, clock, view)
}

// Path is the part in a replica, see the packages handover and dedup.
type Path interface {
	host.Overlap

	// On the leader.
	PublishOnce(*host.Item)
	Begin(to raft.ReplicaID) error
	Insist(to raft.ReplicaID) error
	Successor() raft.ReplicaID
	Transferring() bool
	Subscribed()

	// On the successor.
	Hear(note []byte)
	MissNotes()
	ResetDedup()
	ReviewLeader()
	StandsBy() bool
	Elected(unshared bool)
	Inherited() (pulls map[string]bool, from raft.ReplicaID, completed bool)
	TakeOver()

	Active() bool
	End()
}

// Call is handover.Call.
type Call = handover.Call

// Replica is the local replica of the stream.
type Replica interface {
	handover.Replica
	dedup.Replica
}

// Shared is common to the paths of one shard.
type Shared struct{ results dedup.Results }

type path struct {
	handover.Handover
	dedup.Filter
}

// NewPath returns the path of a replica that has no group yet.
func NewPath(shared *Shared, st *host.Stream, r Replica) Path {
	return &path{handover.New(st, r), dedup.New(&shared.results, st, r)}
}

func (p *path) Hear(note []byte) {
	p.Handover.Hear(note)
	p.Filter.Hear(note)
}
