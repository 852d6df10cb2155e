package lifecycle

import (
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// A server that cannot store messages transfers the leadership of its file-backed streams to replicas that can, and gets
// none back. If no replica can, the server keeps leading: publishers get an error, and removals still work.

// lacksRoom reports whether a server could not store the messages of the stream.
func (l *leaderState) lacksRoom(server peers.ServerID) bool {
	return l.account != "" && l.group != nil && !l.group.InMemory() && l.cluster.config.View.Room(server) >= assignment.RoomNone
}

// hasRoomFor reports whether a server could store the messages of a stream.
func hasRoomFor(view *assignment.View, server peers.ServerID, s *assignment.Stream) bool {
	return s.Config.Storage == api.StorageMemory || view.Room(server) < assignment.RoomNone
}

// losesRoom reports whether a change of the leader to a server would stop the publishers.
func (l *leaderState) losesRoom(server peers.ServerID) bool {
	return l.lacksRoom(server) && !l.lacksRoom(l.cluster.config.View.Self())
}

// successorWithRoom returns a current voter whose server has room and is willing to lead, or 0. It prefers the server that has
// not lacked memory for the longest time, and then the voter with the most entries.
func (l *leaderState) successorWithRoom() raft.ReplicaID {
	view := l.cluster.config.View
	status := l.group.Raft().Status()
	var best raft.FollowerStatus
	for _, f := range status.Followers {
		_, current := Progress(&status, f)
		server := f.Replica.Server()
		lacked, bestLacked := view.LackedMemory(server), view.LackedMemory(best.Replica.Server())
		better := best.Replica == 0 || lacked < bestLacked || (lacked == bestLacked && f.Match > best.Match)
		if current && f.Match > 0 && better && slices.Contains(status.Members.Voters, f.Replica) &&
			view.Room(server) == assignment.RoomEnough && !view.Unwilling(server, l.account) {
			best = f
		}
	}
	return best.Replica
}

// leavesForRoom reports whether a leader that lacks room should transfer its leadership now.
func (l *leaderState) leavesForRoom() bool {
	to := l.successorWithRoom()
	view := l.cluster.config.View
	now := l.shard.Env().Now()
	switch {
	case to == 0:
		return false
	case view.Room(view.Self()) != assignment.RoomNoMemory:
		return true
	case l.group.Raft().LacksRoom() && !lackedMemory(view, to.Server(), now): // publishes fail, and the successor may have the memory
		return true
	}
	return l.memoryTransfers.admit(l.term, now)
}

// lackedMemory reports whether a server has lacked memory within transferHistory before now, which is from Env.Now.
func lackedMemory(view *assignment.View, server peers.ServerID, now int64) bool {
	at := view.LackedMemory(server)
	return at != 0 && now-at < int64(transferHistory)
}

// transferBackoff limits how often a replica transfers its leadership for lack of memory. A leader needs more memory than a
// follower, so a transfer can free this server and fill the next one, which then transfers the leadership back.
type transferBackoff struct {
	term  raft.Term // of the last admitted transfer
	next  int64     // Env.Now; no transfer in another term is admitted before
	pause time.Duration
}

const (
	// The pause between two transfers doubles from transferPauseMin to transferPauseMax.
	transferPauseMin = 10 * time.Second
	transferPauseMax = 10 * time.Minute
	// transferHistory is the time for which a lack of memory counts. It outlasts the pause of any other server.
	transferHistory = 2 * transferPauseMax
)

// admit reports whether the leader of a term may transfer, and records that it does. It admits each retry in the same term.
func (b *transferBackoff) admit(term raft.Term, now int64) bool {
	if term == b.term {
		return true
	}
	if now < b.next {
		return false
	}
	if now-b.next > int64(transferHistory) {
		b.pause = 0
	}
	b.term = term
	b.pause = min(max(2*b.pause, transferPauseMin), transferPauseMax)
	b.next = now + int64(b.pause)
	return true
}
