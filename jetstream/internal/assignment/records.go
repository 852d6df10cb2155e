package assignment

import (
	"slices"
	"time"

	"peregrine/internal/peers"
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
}

// Stream is the assignment of a stream.
type Stream struct {
	ID      ID                `json:"id"`
	Account string            `json:"account"`
	Created time.Time         `json:"created"`
	Config  *api.StreamConfig `json:"config"`
	// Revision counts the wanted configurations, from 1. A replica never returns to a lower revision.
	Revision uint64 `json:"revision"`

	// Group is the raft group. It is 0 for a stream with one replica, and equals ID otherwise.
	Group raft.GroupID `json:"group,omitempty"`
	// Members are the wanted voters, or the one server of a stream without a group.
	Members []Member `json:"members"`
	// Founders are the first voters of Group, the preferred leader first. They call raft.Shard.Found with this list.
	// Other members call raft.Shard.Join.
	Founders []raft.ReplicaID `json:"founders,omitempty"`
	// Generation is the highest generation that a member has had.
	Generation uint32 `json:"generation,omitempty"`

	// Restoring marks a stream whose leader still receives an archive. It serves nothing and is in no list.
	Restoring bool `json:"restoring,omitempty"`

	// Unsupported is the reason why this program cannot serve the stream, or empty. Config then has the options
	// that this program knows, and the record must not be written again.
	Unsupported string `json:"-"`
}

// Member is one replica of a stream.
type Member struct {
	Replica raft.ReplicaID `json:"replica"`
	// Start is raft.Spec.OnlyInStart for a group in memory, and 0 otherwise.
	Start uint64 `json:"start,omitempty"`
}

// Name returns the name of the stream.
func (s *Stream) Name() string { return s.Config.Name }

// Founding rises when the group is founded again. Its terms then begin again, too.
func (s *Stream) Founding() uint32 {
	if len(s.Founders) == 0 {
		return 0
	}
	return s.Founders[0].Generation()
}

// On returns the member on a server.
func (s *Stream) On(server peers.ServerID) (m Member, ok bool) {
	for _, m := range s.Members {
		if m.Replica.Server() == server {
			return m, true
		}
	}
	return m, false
}

// Voters returns the argument for raft.Replica.SetVoters.
func (s *Stream) Voters() []raft.ReplicaID {
	ids := make([]raft.ReplicaID, len(s.Members))
	for i, m := range s.Members {
		ids[i] = m.Replica
	}
	return ids
}

// Servers returns the servers of the members.
func (s *Stream) Servers() []peers.ServerID {
	ids := make([]peers.ServerID, len(s.Members))
	for i, m := range s.Members {
		ids[i] = m.Replica.Server()
	}
	return ids
}

// Clone returns a copy that the caller may change, except for the content of Config.
func (s *Stream) Clone() *Stream {
	c := *s
	c.Members, c.Founders = slices.Clone(s.Members), slices.Clone(s.Founders)
	return &c
}

// Tombstone orders the deletion of a stream's data.
type Tombstone struct {
	ID      ID               `json:"id"`
	Servers []peers.ServerID `json:"servers"` // the members at the time of the deletion
}

// Server is a member of the meta group.
type Server struct {
	// Replica is the server's replica of the meta group.
	Replica raft.ReplicaID `json:"replica"`
	Name    string         `json:"name"`
	// Joined is the revision of the meta state that has added the server. The oldest servers vote.
	Joined uint64 `json:"joined"`
	// Former has the ids that a server of this name had before its directory was replaced, while they may still vote.
	Former []peers.ServerID `json:"former,omitempty"`
	// Resources are stored so that a stream can be placed on a server that is down.
	Resources
}

// Resources are the settings of a server that matter for placement.
type Resources struct {
	Tags        []string `json:"tags,omitempty"`
	MaxMemory   int64    `json:"max_memory"`              // bytes
	MaxStorage  int64    `json:"max_storage"`             // bytes
	MaxHAAssets int      `json:"max_ha_assets,omitempty"` // groups of streams; 0: no limit
}

// Equal reports whether all settings are the same.
func (r Resources) Equal(other Resources) bool {
	return slices.Equal(r.Tags, other.Tags) && r.MaxMemory == other.MaxMemory && r.MaxStorage == other.MaxStorage &&
		r.MaxHAAssets == other.MaxHAAssets
}

// ID returns the id of the server.
func (s *Server) ID() peers.ServerID { return s.Replica.Server() }

// Peer returns the id that the API shows for the server. As in nats-server, it is a hash of the name.
func (s *Server) Peer() string { return api.Hash(s.Name) }
