package node

import "peregrine/jetstream/commitlog"

// Synced returns the synced end of the commit log, or 0 if the node does not serve.
func (n *Node) Synced() commitlog.Position {
	if !n.Serving() {
		return 0
	}
	return n.process.engine.Log().Synced()
}

// Losses returns the counters of the metrics. The node must be serving, and only a task may call Losses.
func (n *Node) Losses() (messages, rescues uint64) {
	s := n.process.js.Survey()
	return s.LostMessages, s.Rescues
}
