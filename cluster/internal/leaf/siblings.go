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
	n.siblings = now
	n.conns.Mu.Unlock()
	for l, t := range n.conns.All() {
		if t.dial == nil {
			continue
		}
		l.Dispatcher.Loop.Post(func() {
			t.sendSiblings(l)
			if j := t.joined.Load(); j != nil && j.chooses { // the choice group may have changed
				t.sendExtras(l)
			}
		})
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

// letsChoose reports whether the hub that has answered the CONNECT with i can choose a server of this cluster, see
// delivery.Neighbour.ChoiceGroup. It must be Peregrine, which sends a Limit, and its permissions must not name queue groups.
func (t *dialect) letsChoose(i *Info) bool {
	r := t.dial.remote
	rules := r.DenyImports
	if i.Import != nil {
		rules = slices.Concat(rules, i.Import.Allow, i.Import.Deny)
	}
	restricted := slices.ContainsFunc(rules, func(rule string) bool { return strings.Contains(rule, " ") })
	return !r.Hub && !restricted && i.Limit != 0 && t.n.registry.Cluster() != nil
}

// choiceGroup returns the present delivery.Neighbour.ChoiceGroup. The cluster's name would not do: unrelated clusters may share it.
// There is no group if the chosen server may be unable to pass a message on.
func (j *session) choiceGroup(l *link.Link) string {
	if !j.chooses || l.Registry.Cluster().Restricted() {
		return ""
	}
	return delivery.ChoicePrefix + sublist.Hash(l.Registry.Cluster().Lineage()+" "+j.account+" "+j.remoteAccount)
}

// appendChoice appends the interest with which the hub chooses one server of this cluster for a subject, as in dialect.extras.
func appendChoice(extras []string, subject, group string) []string {
	if group == "" || !delivery.TakesChoice(subject) {
		return extras
	}
	return append(extras, subject+" "+group)
}
