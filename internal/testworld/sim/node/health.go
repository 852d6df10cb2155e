package node

import "peregrine/jetstream/engine"

// Health returns the errors of the health check. The node must be serving, and only a task may call Health.
func (n *Node) Health() (errors []string) {
	for _, trouble := range n.process.js.Troubles("", "", "") {
		errors = append(errors, trouble.Text)
	}
	return errors
}

// LeadsMeta reports whether the node is serving, and leads the meta group.
func (n *Node) LeadsMeta() bool {
	if !n.Serving() {
		return false
	}
	for _, shard := range n.process.engine.Shards() {
		if g := shard.Group(metaGroup); g != nil && g.Leads() {
			return true
		}
	}
	return false
}

// ProposeMalformed makes the node propose an entry that no server can apply: in the meta group, or else in the streams
// that it leads. All servers may log errors from now on.
func (n *Node) ProposeMalformed(meta bool) {
	for _, other := range n.links.nodes {
		other.damaged = true
	}
	for _, shard := range n.process.engine.Shards() {
		shard.Do(func(s *engine.Shard) {
			s.Streams(func(st *engine.StreamAsset) {
				if g := st.Group(); g != nil && g.Leads() && meta == (g.Spec().Group == metaGroup) {
					_, _ = g.Raft().Propose([]byte("\xe1\xff is no entry"))
				}
			})
		})
	}
}
