package host

import (
	"slices"

	"peregrine/internal/parts/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/assignment"
	"peregrine/raft"
)

// A server that cannot store messages hands its streams in files to replicas that can, and gets none back. If no replica
// can, it goes on leading: publishers get an error, and removals work.

// lacksRoom reports whether a server could not store the messages of the office's stream.
func (o *office) lacksRoom(server peers.ServerID) bool {
	return o.account != "" && o.group != nil && !o.group.InMemory() && o.cluster.config.View.Room(server) >= assignment.RoomNone
}

// hasRoomFor reports whether a server could store the messages of a stream.
func hasRoomFor(view *assignment.View, server peers.ServerID, s *assignment.Stream) bool {
	return s.Config.Storage == api.StorageMemory || view.Room(server) < assignment.RoomNone
}

// losesRoom reports whether a change of the leader to a server would stop the publishers.
func (o *office) losesRoom(server peers.ServerID) bool {
	return o.lacksRoom(server) && !o.lacksRoom(o.cluster.config.View.Self())
}

// roomySuccessor returns the current voter with the most entries whose server has room and is willing to lead, or 0.
func (o *office) roomySuccessor() raft.ReplicaID {
	view, status := o.cluster.config.View, o.group.Raft().Status()
	var best raft.FollowerStatus
	for _, f := range status.Followers {
		_, current := Progress(&status, f)
		server := f.Replica.Server()
		if current && f.Match > best.Match && slices.Contains(status.Members.Voters, f.Replica) &&
			view.Room(server) == assignment.RoomEnough && !view.Unwilling(server, o.account) {
			best = f
		}
	}
	return best.Replica
}

// Admit implements leader.Journal. A message also needs room on a majority of the replicas.
func (j *groupJournal) Admit() *api.Error {
	if j.PeersLackRoom() {
		return api.ErrInsufficientResources.Err()
	}
	return j.Journal.Admit()
}

// PeersLackRoom reports whether this server could store a message, and no majority could.
func (j *groupJournal) PeersLackRoom() bool {
	return j.group.Raft().LacksRoom() && !j.group.InMemory() && j.Journal.Admit() == nil
}

// UsesReserve makes the engine store the changes of the meta group on a full disk, too. They delete streams.
func (*metaReplica) UsesReserve() {}
