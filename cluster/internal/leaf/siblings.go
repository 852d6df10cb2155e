package leaf

import (
	"slices"

	"peregrine/cluster/internal/link"
)

// The servers of one leaf cluster may have links to different clusters of a supercluster. A message of one server could then return
// to another one through a gateway. So a leaf node tells its hub the link.ServerOrigin of each other server in its cluster.

// renewSiblings takes the IDs of the other servers of this cluster, and tells the hubs about a change.
func (n *Nodes) renewSiblings(ids []string) {
	now := make([]string, 0, len(ids)) // JSON leaves out a nil list, but not an empty one
	for _, id := range ids {
		now = append(now, link.ServerOrigin(id))
	}
	slices.Sort(now)
	n.conns.Mu.Lock()
	changed := !slices.Equal(n.siblings, now)
	n.siblings = now
	n.conns.Mu.Unlock()
	if !changed {
		return
	}
	for l, t := range n.conns.All() {
		l.Dispatcher.Loop.Post(func() { t.sendSiblings(l) })
	}
}

// sendSiblings sends the present list to a hub that understands it, unless the hub has it.
func (t *dialect) sendSiblings(l *link.Link) {
	if j := t.joined.Load(); j == nil || j.hub || !j.dialled || !j.groupsOnly || l.IsClosing() {
		return
	}
	t.n.conns.Mu.Lock()
	now := t.n.siblings
	t.n.conns.Mu.Unlock()
	if !slices.Equal(t.siblings, now) {
		t.siblings = now
		l.Send((&Info{Siblings: now}).line())
	}
}

// takeSiblings handles the list of a leaf node.
func (t *dialect) takeSiblings(l *link.Link, origins []string) {
	if j := t.joined.Load(); j.hub && !j.dialled && j.groupsOnly {
		l.SetSiblings(origins)
	}
}
