package metagroup

import (
	"slices"
	"time"

	"peregrine/jetstream/internal/state/assignment"
)

// A new server with a recorded name is either that server with an empty directory, or a second server with the same name.
// A second server must never take the place of the first one, whose streams with one replica would begin again empty.

// duplicateTicksMax is far longer than a server that has ended can count as up.
const duplicateTicksMax = int(15 * time.Second / tickInterval)

// watchDuplicateNames runs in each tick on all servers, so that a new meta leader knows the result. It counts ticks instead of
// time, because a pause of this process proves nothing.
func (n *Node) watchDuplicateNames() {
	for _, id := range sortedKeys(n.peers) {
		p := n.peers[id]
		if p.duplicate || !p.member() || !n.view.Up(id) || n.view.Server(id) != nil {
			continue
		}
		if slices.ContainsFunc(n.view.Servers(), func(s *assignment.Server) bool { return s.Name == p.statement.Name && n.view.Up(s.ID()) }) {
			if p.duplicateTicks++; p.duplicateTicks == duplicateTicksMax {
				n.refuseDuplicate(p)
			}
		}
	}
}

// refuseDuplicate keeps a server out of the meta group while another one is recorded under its name.
func (n *Node) refuseDuplicate(p *peer) {
	if !p.duplicate {
		p.duplicate = true
		n.env.Log.Errorf("JetStream ignores a second server with the name %q, in cluster %q. Give it a server_name of its own, "+
			"or remove the first server (see docs/clustering.md#replacing-and-removing-servers)",
			p.statement.Name, p.status.Cluster)
	}
}

// HasDuplicateName reports whether another server with the name of this one is up.
func (n *Node) HasDuplicateName() bool {
	for id, p := range n.peers {
		if id != n.self && p.member() && p.statement.Name == n.env.ServerName && n.view.Up(id) {
			return true
		}
	}
	return false
}
