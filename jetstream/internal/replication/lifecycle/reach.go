package lifecycle

import (
	"slices"

	"peregrine/raft"
)

// isCut reports whether a partial partition keeps clients from this server that another server could serve.
func (c *Cluster) isCut() bool { return len(c.config.View.BetterConnected()) > 0 }

// betterConnectedSuccessor returns the current voter with the most entries on such a server, or 0.
func (l *leaderState) betterConnectedSuccessor() raft.ReplicaID {
	view := l.cluster.config.View
	status := l.group.Raft().Status()
	var best raft.FollowerStatus
	for _, f := range status.Followers {
		_, current := Progress(&status, f)
		server := f.Replica.Server()
		if current && f.Match > best.Match && slices.Contains(status.Members.Voters, f.Replica) &&
			slices.Contains(view.BetterConnected(), server) && !l.losesRoom(server) && !view.Unwilling(server, l.account) &&
			!lackedMemory(view, server, l.shard.Env().Now()) {
			best = f
		}
	}
	return best.Replica
}
