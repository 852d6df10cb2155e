package assignment

import (
	"slices"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/raft"
)

// Tag names the stream's subscriptions of one kind on all servers. kind is peers.PublishTag or peers.ConsumerTag.
func (s *Stream) Tag(kind string) string {
	// The time tells the streams of two meta groups apart that share their routes.
	return peers.Tag(kind, api.Hash(s.Account+" "+s.Name()), uint64(s.ID), s.Created.Nanosecond())
}

// InOwnCluster reports whether no replica of a stream is in another cluster than this server.
func (v *View) InOwnCluster(s *Stream) bool {
	own := v.ClusterOf(v.self)
	members := slices.DeleteFunc(s.Servers(), func(id peers.ServerID) bool { return v.Server(id) == nil })
	return len(members) > 0 && !slices.ContainsFunc(members, func(id peers.ServerID) bool { return v.ClusterOf(id) != own })
}

// Leadership returns the last known leader of a stream or 0, its term, and whether its server is up.
func (v *View) Leadership(id ID) (leader peers.ServerID, term raft.Term, up bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	l := v.leaders[id]
	return l.server, l.term, v.up[l.server]
}

// AwaitsSuccessor reports whether the last known leader of a stream has transferred its leadership, and most replicas are up.
// term is the term of that leader.
func (v *View) AwaitsSuccessor(s *Stream) (term raft.Term, awaits bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	up := 0
	for _, m := range s.Assigned {
		if v.up[m.Replica.Server()] {
			up++
		}
	}
	l := v.leaders[s.ID]
	return l.term, l.transferred && up > len(s.Assigned)/2
}
