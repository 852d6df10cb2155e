package metagroup

import (
	"cmp"
	"maps"
	"slices"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/assignment"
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
	n.keepConsumers(c)
	if n.consumers.unsent == nil {
		n.consumers.unsent = map[assignment.ID]bool{}
	}
	n.consumers.unsent[id] = true
}

// Consumers counts the consumers of an account on all servers. The counts of other servers may be one tick old.
func (n *Node) Consumers(account string) (sum ConsumerCount) {
	for _, s := range n.view.Streams(account) {
		if !n.countsByAccount(n.view.Leader(s.ID)) {
			for tier, count := range n.consumers.streams[s.ID].Count {
				sum[tier] += count
			}
		}
	}
	for id, p := range n.peers {
		if n.countsByAccount(id) {
			for tier, used := range p.usage[account].Tiers {
				sum[tier] += used.Consumers
			}
		}
	}
	return sum
}

// countsByAccount reports whether a server is up and of a release that tells only the sum of each account.
func (n *Node) countsByAccount(id peers.ServerID) bool {
	p := n.peers[id]
	return p != nil && id != n.self && p.member() && p.status.Level < peers.LevelFailover && n.view.Up(id)
}

// shareConsumers tells all members the counts that have changed. An older release ignores them.
func (n *Node) shareConsumers() {
	var changed []streamConsumers
	for _, id := range sortedKeys(n.consumers.unsent) {
		if c, known := n.consumers.streams[id]; known {
			changed = append(changed, c)
		}
	}
	n.consumers.unsent = nil
	for chunk := range slices.Chunk(changed, itemsMax) {
		n.broadcast(&message{Consumers: chunk})
	}
}

// repeatConsumers tells a member the counts of the streams that this server leads, and of those without a leader.
func (n *Node) repeatConsumers(to peers.ServerID) {
	var all []streamConsumers
	for _, id := range sortedKeys(n.consumers.streams) {
		c := n.consumers.streams[id]
		if c.Relayed = !n.Leads(id); !c.Relayed || n.view.Leader(id) == 0 {
			all = append(all, c)
		}
	}
	for chunk := range slices.Chunk(all, itemsMax) {
		n.transmit(&message{Consumers: chunk}, to)
	}
}

// hearConsumers takes the counts of later leaderships. Within one leadership, only the leader can change a count.
func (n *Node) hearConsumers(counts []streamConsumers) {
	for _, c := range counts {
		old, known := n.consumers.streams[c.ID]
		order := cmp.Or(cmp.Compare(c.BootstrapGeneration, old.BootstrapGeneration), cmp.Compare(c.Term, old.Term))
		if !known || order > 0 || order == 0 && !c.Relayed {
			c.Relayed = false
			n.keepConsumers(c)
		}
	}
}

// keepConsumers stores a count. The assignment of its stream may still be missing.
func (n *Node) keepConsumers(c streamConsumers) {
	all := &n.consumers
	if all.streams == nil {
		all.streams = map[assignment.ID]streamConsumers{}
	}
	if len(all.streams) >= all.pruneAt {
		last := n.view.Head().LastID
		maps.DeleteFunc(all.streams, func(id assignment.ID, _ streamConsumers) bool { return id <= last && n.view.ByID(id) == nil })
		all.pruneAt = 2*len(all.streams) + itemsMax
	}
	all.streams[c.ID] = c
}
