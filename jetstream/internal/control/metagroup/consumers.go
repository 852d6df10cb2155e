package metagroup

import (
	"cmp"
	"maps"
	"slices"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/state/assignment"
)

// The meta group knows no consumers, so the leader of each stream tells all servers their number. A server keeps one count
// for each stream. So a new leader replaces the count of the old one, and a stream without a leader keeps its last count.

// ConsumerCount has the numbers of consumers by the index of their tier, see directory.TierOf.
type ConsumerCount = [api.MaxReplicas]int

// streamConsumers is the count of one stream, from one leadership.
type streamConsumers struct {
	leadership
	Count ConsumerCount `json:"count,omitzero"`
	// Relayed says that the stream has no leader, and that the sender repeats the last count that it has heard.
	Relayed bool `json:"relayed,omitempty"`
}

func (c streamConsumers) invalid() bool { return slices.Min(c.Count[:]) < 0 }

// consumerCounts holds the counts of all streams of the cluster.
type consumerCounts struct {
	node *Node

	streams map[assignment.ID]streamConsumers
	unsent  map[assignment.ID]bool // own counts that have changed since the last tick
	pruneAt int                    // the size of streams at which deleted streams are removed
}

// SetConsumers records the consumers of a stream. It does nothing unless this server leads the stream.
func (n *Node) SetConsumers(id assignment.ID, count ConsumerCount) {
	if !n.Leads(id) {
		return
	}
	c := streamConsumers{leadership: n.local.streams[id].leadership(), Count: count}
	if n.consumers.streams[id] == c {
		return
	}
	n.consumers.keep(c)
	if n.consumers.unsent == nil {
		n.consumers.unsent = map[assignment.ID]bool{}
	}
	n.consumers.unsent[id] = true
}

// ShareConsumers tells all members the counts that have changed, without waiting for the next tick.
func (n *Node) ShareConsumers() { n.consumers.share() }

// Consumers counts the consumers of an account on all servers.
func (n *Node) Consumers(account string) (sum ConsumerCount) {
	for _, s := range n.view.Streams(account) {
		for tier, count := range n.consumers.streams[s.ID].Count {
			sum[tier] += count
		}
	}
	return sum
}

// share tells all members the counts that have changed.
func (cc *consumerCounts) share() {
	var changed []streamConsumers
	for _, id := range sortedKeys(cc.unsent) {
		if c, known := cc.streams[id]; known {
			changed = append(changed, c)
		}
	}
	cc.unsent = nil
	for chunk := range slices.Chunk(changed, itemsMax) {
		cc.node.broadcast(&message{Consumers: chunk})
	}
}

// repeat tells a member the counts of the streams that this server leads, and of those without a leader.
func (cc *consumerCounts) repeat(to peers.ServerID) {
	n := cc.node
	var all []streamConsumers
	for _, id := range sortedKeys(cc.streams) {
		c := cc.streams[id]
		if c.Relayed = !n.Leads(id); !c.Relayed || n.view.Leader(id) == 0 {
			all = append(all, c)
		}
	}
	for chunk := range slices.Chunk(all, itemsMax) {
		n.transmit(&message{Consumers: chunk}, to)
	}
}

// hear takes the counts of later leaderships. Within one leadership, only the leader can change a count.
func (cc *consumerCounts) hear(counts []streamConsumers) {
	for _, c := range counts {
		old, known := cc.streams[c.ID]
		order := cmp.Or(cmp.Compare(c.BootstrapGeneration, old.BootstrapGeneration), cmp.Compare(c.Term, old.Term))
		if !known || order > 0 || (order == 0 && !c.Relayed) {
			c.Relayed = false
			cc.keep(c)
		}
	}
}

// keep stores a count. The assignment of its stream may still be missing.
func (cc *consumerCounts) keep(c streamConsumers) {
	if cc.streams == nil {
		cc.streams = map[assignment.ID]streamConsumers{}
	}
	if len(cc.streams) >= cc.pruneAt {
		last := cc.node.view.Head().LastID
		maps.DeleteFunc(cc.streams, func(id assignment.ID, _ streamConsumers) bool { return id <= last && cc.node.view.ByID(id) == nil })
		cc.pruneAt = 2*len(cc.streams) + itemsMax
	}
	cc.streams[c.ID] = c
}
