package metagroup

import (
	"fmt"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
)

// A cordoned server gets no new replicas, and keeps those that it has. The cordon is part of the server's record.
// Source: ADR-64. Unlike there, an evacuation implies a cordon, so that the next evacuation cannot fill the server again.

// Cordon sets or ends the cordon of a server. With a serverID, the cordon ends when that process ends, and a release
// concerns only such a cordon.
func (n *Node) Cordon(nameOrPeer string, cordon bool, serverID string, done func(*api.Error)) {
	ls := n.lead
	if ls == nil {
		done(api.ErrClusterNotLeader.Err())
		return
	}
	old := ls.find(nameOrPeer)
	if old == nil {
		done(api.ErrClusterServerNotMember.Err())
		return
	}
	s := *old
	switch {
	case cordon:
		if err := ls.checkCordon(old, serverID); err != nil {
			done(api.ErrClusterNoPeers.With(err.Error()))
			return
		}
		s.Cordon = &assignment.Cordon{ServerID: serverID}
		n.env.Log.Noticef("JetStream cluster places no new replicas on server %q", s.Name)
	case s.Cordon != nil && (serverID == "" || serverID == s.Cordon.ServerID):
		s.Cordon = nil
		s.Evacuating = false
		ls.reconcileAt = 0
		n.env.Log.Noticef("JetStream cluster places replicas on server %q again", s.Name)
	}
	ls.servers[s.ID()] = &s
	ls.propose(batch{changes: []assignment.Change{s.Put()}}, done)
}

// checkCordon refuses a cordon that would have no effect.
func (ls *leaderState) checkCordon(s *assignment.Server, serverID string) error {
	if p := ls.node.peers[s.ID()]; p != nil && outlives(serverID, &p.status) {
		return fmt.Errorf("server %q runs with another server_id", s.Name)
	}
	return ls.node.env.Levels.Require(peers.LevelVersion05, "a cordon")
}

// outlives reports whether a server has started again since it had a serverID. An empty id is unknown.
func outlives(serverID string, status *nodeStatus) bool {
	return serverID != "" && status.ServerID != "" && status.ServerID != serverID
}

// lastingCordon returns the cordon of a server with this status, or nil if a restart has ended it.
func lastingCordon(s *assignment.Server, status *nodeStatus) *assignment.Cordon {
	if s.Cordon == nil || outlives(s.Cordon.ServerID, status) {
		return nil
	}
	return s.Cordon
}

// cordoned reports whether a server may get no new replicas. An evacuation that version 0.4.0 has begun has no cordon.
func (ls *leaderState) cordoned(id peers.ServerID) bool {
	s := ls.servers[id]
	return s != nil && (s.Cordon != nil || s.Evacuating)
}
