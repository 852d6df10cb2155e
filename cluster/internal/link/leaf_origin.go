package link

import (
	"cmp"
	"slices"

	"peregrine/internal/delivery"
	"peregrine/sublist"
)

// Interest and messages of leaf nodes carry their origin over routes, and messages also over gateways. With the origin, a
// message does not return to its cluster of leaf nodes, and reaches no isolated leaf node.
//
// Leaf nodes of different hub clusters may have the same cluster name without being one cluster. So on a gateway, the origin
// names the leaf node's server, and each leaf node tells its hub the other servers of its cluster: its siblings.

// Unnamed is the origin of leaf nodes without a cluster name. No cluster may have this name.
const Unnamed = "_"

// LeafOrigin returns the origin for the interest and the messages of a leaf link.
func (l *Link) LeafOrigin() string { return cmp.Or(l.Cluster, Unnamed) }

// ServerOrigin returns the origin on gateways for the leaf node with a server ID.
func ServerOrigin(id string) string { return Unnamed + sublist.Hash(id) }

// SetSiblings records the origins of the other servers in the cluster of a leaf node.
func (l *Link) SetSiblings(origins []string) {
	if len(origins) == 0 {
		l.siblings.Store(nil)
		return
	}
	set := make(map[string]bool, len(origins))
	for _, origin := range origins {
		set[origin] = true
	}
	l.siblings.Store(&set)
}

// originOn returns the origin with which the messages of the leaf link l take another link.
func (l *Link) originOn(to *Link) string {
	switch {
	case to.Traits.Type != TypeGateway:
		return l.LeafOrigin()
	case l.siblings.Load() != nil:
		return l.Server
	}
	return Unnamed
}

// fromSibling reports whether another server in the cluster behind l has sent m in this account, by way of a gateway. That server
// has served the plain subscribers, the mappings and the imports of its cluster.
func (l *Link) fromSibling(m *delivery.Message) bool {
	siblings := l.siblings.Load()
	if siblings == nil || m.Imported() || m.Returned() {
		return false
	}
	from := Of(m.From)
	return from != nil && (*siblings)[string(from.origin)]
}

// FromCluster reports whether the present message of l comes from a leaf node of the cluster behind to.
func (l *Link) FromCluster(to string) bool {
	return to != "" && to != Unnamed && (l.Cluster == to || string(l.origin) == to)
}

// leafSource returns the link that has brought m, if m comes from a leaf node. Otherwise it returns nil.
// A request or an answer that has passed a service import counts as a message of this server.
func leafSource(m *delivery.Message) *Link {
	from := Of(m.From)
	if from == nil || (from.Traits.Type != TypeLeafNode && len(from.origin) == 0) || (m.StartsNewPath() && !m.Returned()) {
		return nil
	}
	return from
}

// WithholdFromIsolated reports whether an isolated leaf node must not get m, and records that for avoids.
func WithholdFromIsolated(m *delivery.Message) bool {
	from := leafSource(m)
	if from != nil && from.Traits.Type != TypeLeafNode {
		from.withheld = true
	}
	return from != nil
}

// avoids reports whether m must not go to the leaf nodes of a cluster, which another server has announced. They may
// have sent m in this account. Or the members of a queue group here are isolated:
// if those of the other server are too, m would circle for ever.
func avoids(m *delivery.Message, cluster string) bool {
	if cluster == "" {
		return false
	}
	from := Of(m.From)
	return from != nil && ((from.FromCluster(cluster) && !m.Imported()) || (from.withheld && m.Stray()))
}

// envelopeFor returns the envelope of a message, with its origin if it has one. t keeps the result for the next message.
func (fw *Forwarder) envelopeFor(m *delivery.Message, t *forwarderTurn) *delivery.Envelope {
	from := leafSource(m)
	switch {
	case from == nil:
		return &t.env
	case from.Traits.Type == TypeLeafNode:
		if origin := from.originOn(fw.l); t.cluster != origin {
			fw.setOrigin(t, origin)
		}
	case t.cluster != string(from.origin):
		fw.setOrigin(t, string(from.origin))
	}
	if t.origin.Msg == "" {
		return &t.env
	}
	t.origin.Groups, t.alone = t.env.Groups, false // a run has the usual envelope
	return &t.origin
}

func (fw *Forwarder) setOrigin(t *forwarderTurn, cluster string) {
	prefix := fw.rules.LeafPrefix(cluster)
	t.cluster = cluster
	t.origin = delivery.Envelope{Msg: prefix, HMsg: prefix, Sized: true, Plain: t.env.Plain, Account: t.env.Account,
		Kind: t.env.Kind, Reports: t.env.Reports}
}

// AskedOfAll reports whether m is an imported request that a hub has sent to each server of this cluster. Each server asks its hub
// for the subjects of the account's imports, so the hub chooses one server only for a queue group. A stray request is for a group alone.
func AskedOfAll(m *delivery.Message) bool {
	if !m.IsRequest() || m.Stray() {
		return false
	}
	from := Of(m.From)
	return from != nil && from.Traits.ToHub && (!from.grouped || m.HasChoice())
}

// importedAtOrigin reports whether m comes from the cluster behind l, and that cluster has subscribed to it in the exporting account.
// The cluster then probably has the same import, and has delivered m by itself. Its links may end at different servers of the hub.
func (l *Link) importedAtOrigin(m *delivery.Message, exporter *delivery.Account, sub *delivery.Subscription) bool {
	from := Of(m.From)
	if from == nil || sub.Queue != "" || !from.FromCluster(l.Cluster) {
		return false
	}
	i := Interest{Subject: sub.Subject}
	s, hash := TableOf(exporter).at(i)
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.get(hash, i).Behind, func(b Behind) bool { return b.Cluster == l.Cluster })
}
