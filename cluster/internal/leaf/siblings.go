package leaf

import (
	"slices"
	"strings"

	"peregrine/cluster/internal/link"
	"peregrine/internal/delivery"
	"peregrine/sublist"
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

// choiceGroup returns delivery.Neighbour.ChoiceGroup for the hub that has answered the CONNECT with i. It is empty for a server without a
// cluster, and if the hub's permissions may withhold messages from the group. Unrelated leaf clusters of one name have different hubs.
func (t *dialect) choiceGroup(i *Info, acc *delivery.Account) string {
	r := t.dial.remote
	rules := r.DenyImports
	if i.Import != nil {
		rules = slices.Concat(rules, i.Import.Allow, i.Import.Deny)
	}
	restricted := slices.ContainsFunc(rules, func(rule string) bool { return strings.Contains(rule, " ") })
	if r.Hub || restricted || !i.GroupsOnly || t.n.registry.Cluster() == nil {
		return ""
	}
	return "_leaf_" + sublist.Hash(t.n.cluster()+" "+t.handshake.info.Cluster+" "+acc.Name)
}

// appendChoice appends the interest with which the hub chooses one server of this cluster for a subject, as in dialect.extras.
func (j *session) appendChoice(extras []string, subject string) []string {
	if j.choiceGroup == "" || !delivery.TakesChoice(subject) {
		return extras
	}
	return append(extras, subject+" "+j.choiceGroup)
}
