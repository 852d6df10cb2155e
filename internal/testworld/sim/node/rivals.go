package node

import "peregrine/internal/seams/peers"

var _ peers.Rivalry = (*lanes)(nil)

// SetStanding implements peers.Rivalry.
func (l *lanes) SetStanding(s peers.Standing) { l.standing = s }

// Rivals implements peers.Rivalry.
func (l *lanes) Rivals() (list []peers.Rival) {
	n := l.process.node
	for _, other := range n.links.nodes {
		p := other.process
		if p == nil || p.dead || l.handler == nil || p.lanes.handler == nil || l.accepts(p.lanes) {
			continue
		}
		if n.links.passes(n, other) && n.links.passes(other, n) {
			list = append(list, peers.Rival{Name: other.name, Cluster: p.lanes.self.Cluster,
				Standing: max(p.lanes.standing, peers.StandingStarting)})
		}
	}
	return list
}

// restart implements peers.Cluster.Restart. The whole process starts again.
func (p *process) restart() {
	if !p.dead {
		p.node.s.Count("restart of JetStream")
		p.stopping = true
	}
}

// mayBeSplit reports whether so many nodes have lost their disks that they could found a second cluster.
func (n *Network) mayBeSplit() bool {
	damaged := 0
	for _, node := range n.nodes {
		if node.damaged {
			damaged++
		}
	}
	return 2*damaged > n.nodes[0].settings.Servers
}
