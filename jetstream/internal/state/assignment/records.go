package assignment

import (
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/raft"
)

// An ID names a stream in the whole cluster. A stream that is deleted and created again has another id.
type ID = raft.GroupID

// MetaGroup is the id of the meta group. Streams have higher ids.
const MetaGroup raft.GroupID = 1

// Head is part of each batch of changes.
type Head struct {
	Revision uint64 `json:"revision"` // counts the batches
	LastID   ID     `json:"last_id"`  // the highest id that a stream or group has had
	// Rescue is the last rescue of the meta group, or nil.
	Rescue *Rescue `json:"rescue,omitempty"`
}

// A Rescue describes how the meta group went on without a majority of its voters.
type Rescue struct {
	// Floor exceeds all ids and revisions from before the rescue, also those that only the lost voters knew.
	Floor  uint64           `json:"floor"`
	Living []raft.ReplicaID `json:"living"`
	Lost   []raft.ReplicaID `json:"lost"`
}

// Stream is the assignment of a stream.
type Stream struct {
	ID      ID                `json:"id"`
	Account string            `json:"account"`
	Created time.Time         `json:"created"`
	Config  *api.StreamConfig `json:"config"`
	// Revision counts the wanted configurations and sets of servers, from 1. A replica never returns to a lower revision.
	Revision uint64 `json:"revision"`

	// Group is the raft group. It is 0 for a stream that has always been on one server, and equals ID otherwise.
	Group raft.GroupID `json:"group,omitempty"`
	// Assigned are the wanted voters, or the one server of a stream without a group. They are fewer than the
	// configuration asks for while the cluster has no suitable server.
	Assigned []AssignedReplica `json:"members"`
	// InitialVoters are the first voters of Group, the preferred leader first. They call raft.Shard.Found with this list.
	// Other replicas call raft.Shard.Join. A single initial voter brings the data that it has had without a group.
	InitialVoters []raft.ReplicaID `json:"founders,omitempty"`
	// Generation rises with each change of the replicas. No replica has had a higher generation.
	Generation uint32 `json:"generation,omitempty"`
	// Removal is the generation in which an operator has last removed a replica, or 0.
	Removal uint32 `json:"removal,omitempty"`
	// NamedFor is the number of replicas in the name of the group. 0 stands for the number of assigned replicas.
	NamedFor int `json:"named_for,omitempty"`

	// Transition is set from a change of Assigned until the group has exactly these voters.
	Transition *Transition `json:"transition,omitempty"`
	// Leaving are replicas that are no longer assigned. They take part in the group until the end of the transition.
	Leaving []AssignedReplica `json:"leaving,omitempty"`
	// Released servers have left the group, and must delete their replicas. Each stays here until it has confirmed that.
	Released []peers.ServerID `json:"released,omitempty"`
	// Avoided servers are not chosen again during the transition, because an operator has taken the stream off them.
	Avoided []peers.ServerID `json:"avoided,omitempty"`
	// Salvaged means that the single initial voter begins with the readable part of its damaged replica.
	Salvaged bool `json:"salvaged,omitempty"`
	// Donors fill the gaps of that replica from their own damaged ones, up to the sequence SalvageTo. The one with the newest
	// log is the first. The list is immutable.
	Donors    []peers.ServerID `json:"donors,omitempty"`
	SalvageTo uint64           `json:"salvage_to,omitempty"`

	// Offer is set for a stream that a server had before it joined the cluster.
	Offer *Offer `json:"offer,omitempty"`

	// Advisory belongs to the last creation or update. It may be nil.
	Advisory *Advisory `json:"notice,omitempty"`

	// Restoring marks a stream whose leader still receives an archive. It serves nothing and is in no list.
	Restoring bool `json:"restoring,omitempty"`

	// Unsupported is the reason why this program cannot serve the stream, or empty. Config then has the options
	// that this program knows, and the record must not be written again.
	Unsupported string `json:"-"`
}

// ReplicasMax bounds the assigned replicas of a stream together with those that leave.
const ReplicasMax = 2 * api.MaxReplicas

// A Transition is a change of a stream's servers that is under way.
type Transition struct {
	Created time.Time `json:"created"`
	Moves   bool      `json:"moves,omitempty"` // a client has asked for other servers, not only for more or fewer

	// The rest describes the stream before the change. A cancellation returns to that state.
	Replicas  int              `json:"replicas"`
	Placement *api.Placement   `json:"placement,omitempty"`
	Servers   []peers.ServerID `json:"servers"`
}

// An Offer describes the data with which a stream has begun.
type Offer struct {
	Server string `json:"server"` // the name of the server that had the data
	// Bytes is the size of the messages. Accepted is the Unix time in seconds at which the cluster has taken the stream of a single
	// server. Moved is set when the meta leader has begun to move it off that server. Release 0.2.0 drops all three.
	Bytes    int64 `json:"bytes,omitempty"`
	Accepted int64 `json:"accepted,omitempty"`
	Moved    bool  `json:"moved,omitempty"`
	// The rest is for an imported replica, see storedir.Placed. Skipped has the old servers whose replicas were not compared.
	Origin   string   `json:"origin,omitempty"`
	Progress uint64   `json:"progress,omitempty"`
	Skipped  []string `json:"skipped,omitempty"`
	// Holders has the peer ids of the servers that had a replica before the import, until the stream has all its replicas.
	Holders []string `json:"holders,omitempty"`
}

// AssignedReplica is one replica of a stream.
type AssignedReplica struct {
	Replica raft.ReplicaID `json:"replica"`
	// Start is raft.Spec.OnlyInStart for a group in memory, and 0 otherwise.
	Start uint64 `json:"start,omitempty"`
}

// Name returns the name of the stream.
func (s *Stream) Name() string { return s.Config.Name }

// BootstrapGeneration rises when the terms of the group may step back: it is bootstrapped again, or an operator removes
// replicas that may have had later terms.
func (s *Stream) BootstrapGeneration() uint32 {
	if len(s.InitialVoters) == 0 {
		return 0
	}
	return max(s.InitialVoters[0].Generation(), s.Removal)
}

// On returns the replica on a server. It may be one that leaves.
func (s *Stream) On(server peers.ServerID) (m AssignedReplica, ok bool) {
	for _, list := range [...][]AssignedReplica{s.Assigned, s.Leaving} {
		for _, m := range list {
			if m.Replica.Server() == server {
				return m, true
			}
		}
	}
	return m, false
}

// Voters returns the argument for raft.Replica.SetVoters.
func (s *Stream) Voters() []raft.ReplicaID { return s.Replicas()[:len(s.Assigned):len(s.Assigned)] }

// Replicas returns the assigned replicas, followed by those that leave.
func (s *Stream) Replicas() []raft.ReplicaID {
	ids := make([]raft.ReplicaID, 0, len(s.Assigned)+len(s.Leaving))
	for _, list := range [...][]AssignedReplica{s.Assigned, s.Leaving} {
		for _, m := range list {
			ids = append(ids, m.Replica)
		}
	}
	return ids
}

// Servers returns the servers of Replicas.
func (s *Stream) Servers() []peers.ServerID {
	ids := make([]peers.ServerID, 0, len(s.Assigned)+len(s.Leaving))
	for _, id := range s.Replicas() {
		ids = append(ids, id.Server())
	}
	return ids
}

// Wanted returns the servers of the assigned replicas.
func (s *Stream) Wanted() []peers.ServerID { return s.Servers()[:len(s.Assigned):len(s.Assigned)] }

// Clone returns a copy that the caller may change, except for the content of Config and Transition.
func (s *Stream) Clone() *Stream {
	c := *s
	c.Assigned = slices.Clone(s.Assigned)
	c.InitialVoters = slices.Clone(s.InitialVoters)
	c.Leaving = slices.Clone(s.Leaving)
	c.Released = slices.Clone(s.Released)
	c.Avoided = slices.Clone(s.Avoided)
	return &c
}

// Tombstone orders the deletion of a stream's data.
type Tombstone struct {
	ID       ID               `json:"id"`
	Servers  []peers.ServerID `json:"servers"` // those that may have data at the time of the deletion
	Advisory *Advisory        `json:"notice,omitempty"`
}

// An Advisory says that a change is to cause an event, and which run of which server has proposed the change.
type Advisory struct {
	Number uint64         `json:"number"` // random
	Action string         `json:"action"` // as in the advisory
	Server peers.ServerID `json:"server"`
	Start  uint64         `json:"start"`
	Time   int64          `json:"time"` // Unix nanoseconds
}

// Server is a member of the meta group.
type Server struct {
	// Replica is the server's replica of the meta group.
	Replica raft.ReplicaID `json:"replica"`
	Name    string         `json:"name"`
	// Joined is the revision of the meta state that has added the server. The oldest servers vote.
	Joined uint64 `json:"joined"`
	// Former has the ids that a server of this name had before its directory was replaced, while they may still vote or have streams.
	Former []peers.ServerID `json:"former,omitempty"`
	// Evacuating is set until no stream wants this server any more.
	Evacuating bool `json:"evacuating,omitempty"`
	// Cordon is nil unless the server gets no new replicas. It is immutable.
	Cordon *Cordon `json:"cordon,omitempty"`
	// Removed is set when an operator has removed the server, see View.Removed. The server joins again in a start after
	// RemovedIn.
	Removed   bool   `json:"removed,omitempty"`
	RemovedIn uint64 `json:"removed_in,omitempty"`
	// Level is the feature level that the server has announced in its start LevelIn. A release without levels drops both.
	Level   peers.Level `json:"level,omitempty"`
	LevelIn uint64      `json:"level_in,omitempty"`
	// Resources are stored so that a stream can be placed on a server that is down.
	Resources
}

// A Cordon keeps new replicas off a server.
type Cordon struct {
	// ServerID, if set, names the process with which the cordon ends.
	ServerID string `json:"server_id,omitempty"`
	// Evacuated means that an evacuation has set the cordon. It ends when a new data directory replaces the server.
	Evacuated bool `json:"evacuated,omitempty"`
}

// Resources are the settings of a server that matter for placement.
type Resources struct {
	Cluster     string   `json:"cluster,omitempty"` // the name of the server's cluster
	Leaf        bool     `json:"leaf,omitempty"`    // the server extends the domain of a hub
	Tags        []string `json:"tags,omitempty"`
	MaxMemory   int64    `json:"max_memory"`              // bytes
	MaxStorage  int64    `json:"max_storage"`             // bytes
	MaxHAAssets int      `json:"max_ha_assets,omitempty"` // groups of streams; 0: no limit
}

// Equal reports whether all settings are the same.
func (r Resources) Equal(other Resources) bool {
	return slices.Equal(r.Tags, other.Tags) && r.MaxMemory == other.MaxMemory && r.MaxStorage == other.MaxStorage &&
		r.MaxHAAssets == other.MaxHAAssets && r.Cluster == other.Cluster && r.Leaf == other.Leaf
}

// ID returns the id of the server.
func (s *Server) ID() peers.ServerID { return s.Replica.Server() }

// Peer returns the id that the API shows for the server. As in nats-server, it is a hash of the name.
func (s *Server) Peer() string { return api.Hash(s.Name) }
