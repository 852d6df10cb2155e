package metagroup

import (
	"errors"
	"slices"
	"strings"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/raft"
)

// featureLevels tells the rest of JetStream the feature levels of the members.
type featureLevels struct {
	node    *Node
	lagging string // the last logged names of the members with a lower level
}

// refuseOutdated ends the connection to a server whose release is too old. Within one cluster, its route has been refused already.
func (n *Node) refuseOutdated(id peers.ServerID, p *peer) {
	reason := peers.Outdated(p.statement.Name)
	if !p.outdated {
		p.outdated = true
		n.env.Log.Warnf("JetStream refuses a peer, %s", reason)
	}
	peerTransitions.Enter(&p.state, peerClosed)
	n.config.Network.Disconnect(id, errors.New(reason))
}

// update publishes the feature levels of the members. An outdated view may lack a member, so it waits for a current one.
func (fl *featureLevels) update() {
	n := fl.node
	if !n.current {
		return
	}
	members := fl.ofMembers()
	n.env.Levels.SetMembers(members)

	var names []string
	for _, m := range members {
		if m.Level < n.level && m.Name != unknownVoter {
			names = append(names, m.Name)
		}
	}
	switch lagging := strings.Join(names, ", "); {
	case lagging == fl.lagging:
	case lagging == "":
		fl.lagging = ""
		n.env.Log.Noticef("JetStream cluster has no server below feature level %d any more", n.level)
	default:
		fl.lagging = lagging
		n.env.Log.Noticef("JetStream cluster does not use feature level %d until these servers have announced it: %s", n.level, lagging)
	}
}

const unknownVoter = "a founding server that has not returned"

// ofMembers lists this server, the recorded servers, the connected ones that wait for their record, and the voters that
// have never had one.
func (fl *featureLevels) ofMembers() []peers.MemberLevel {
	n := fl.node
	members := []peers.MemberLevel{{Name: n.env.ServerName, Level: n.level}}
	known := []peers.ServerID{n.self}
	for _, s := range n.view.Servers() {
		known = append(append(known, s.ID()), s.Former...)
		if s.ID() != n.self {
			members = append(members, peers.MemberLevel{Name: s.Name, Level: fl.of(s)})
		}
	}
	for _, s := range n.view.Removed() {
		known = append(append(known, s.ID()), s.Former...)
	}
	for _, id := range sortedKeys(n.peers) {
		if p := n.peers[id]; p.member() && p.status.Replica != 0 && !slices.Contains(known, id) {
			known = append(known, id)
			members = append(members, peers.MemberLevel{Name: p.statement.Name, Level: p.status.Level})
		}
	}
	if slices.ContainsFunc(n.members.Voters, func(r raft.ReplicaID) bool { return !slices.Contains(known, r.Server()) }) {
		members = append(members, peers.MemberLevel{Name: unknownVoter})
	}
	return members
}

// of returns the level of a recorded server in its last known start. A meta leader without levels does not update the
// record, so the record says nothing about a later start: the server may have gone back to an older release.
func (fl *featureLevels) of(s *assignment.Server) peers.Level {
	if p := fl.node.peers[s.ID()]; p != nil && p.status.Replica != 0 && p.status.Start >= s.LevelIn {
		return p.status.Level
	}
	if fl.node.identity.Known[s.ID()].Start > s.LevelIn {
		return peers.LevelUnknown
	}
	return s.Level
}
