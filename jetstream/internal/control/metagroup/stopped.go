package metagroup

import (
	"slices"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/state/assignment"
)

// The meta group knows no consumers. So a replica that cannot serve its stream because of a consumer of a later version
// tells all servers about that.

type stoppedReplica struct {
	ID     assignment.ID `json:"id"`
	Reason string        `json:"reason,omitempty"` // empty: the stoppage has ended
}

// SetStopped records and announces why the local replica of a stream is stopped. An empty reason ends that.
func (n *Node) SetStopped(id assignment.ID, reason string) {
	if n.view.SetStopped(id, n.self, reason) {
		n.broadcast(&message{Stopped: []stoppedReplica{{id, reason}}})
		n.notify()
	}
}

func (n *Node) hearStopped(from peers.ServerID, m *message) {
	if m.Greeting {
		for id := range n.view.StoppedOn(from) {
			n.view.SetStopped(id, from, "")
		}
	}
	for _, s := range m.Stopped {
		n.view.SetStopped(s.ID, from, s.Reason)
	}
}

// repeatStopped is a part of the greeting.
func (n *Node) repeatStopped(to peers.ServerID) {
	var all []stoppedReplica
	reasons := n.view.StoppedOn(n.self)
	for _, id := range sortedKeys(reasons) {
		all = append(all, stoppedReplica{id, reasons[id]})
	}
	for part := range slices.Chunk(all, itemsMax) {
		n.transmit(&message{Stopped: part}, to)
	}
}
