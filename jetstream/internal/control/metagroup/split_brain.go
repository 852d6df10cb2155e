package metagroup

import (
	"fmt"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/control/bootstrap"
)

// Servers with empty directories bootstrap a second cluster if they start before the one with the state, and do not list it.
// Clusters never merge, so one of them must go:
//
//	one side has streams     the servers of the other side leave their cluster, restart JetStream, and join that side
//	no side has streams      the side with the lower peers.Standing gives way, or else the one with the higher id
//	both sides have streams  nobody gives way, and all servers report the split until an operator decides
//
// A server leaves only if it has no stream and knows of none, so leaving deletes nothing.

// splitBrain compares the cluster of this server with other clusters that the same servers have bootstrapped.
type splitBrain struct {
	node *Node

	announced peers.Standing // to the network
	losing    int            // ticks in a row in which a rival had the higher standing
	split     repeatedLine
}

// losingTicks lets a server that has just started hear the standing of the other members.
const losingTicks = 3

// standing returns the standing of this server.
func (sb *splitBrain) standing() peers.Standing {
	n := sb.node
	switch {
	case n.identity.Cluster == 0:
		return peers.StandingStarting
	case len(n.local.streams) > 0 || n.view.HasStreams():
		return peers.StandingStreams
	case n.replica == replicaUnknown:
		return peers.StandingStarting
	case len(n.members.Voters) == 0:
		return peers.StandingBlank
	case n.view.Meta().Leader == 0:
		return peers.StandingVacant
	}
	return peers.StandingLed
}

// shareStatement tells all peers the statement of this server.
func (n *Node) shareStatement() {
	connected := slices.DeleteFunc(sortedKeys(n.peers), func(id peers.ServerID) bool { return id == n.self || !n.peers[id].connected() })
	n.transmit(&message{Statement: new(n.bootstrapper.Statement())}, connected...)
}

// shareStanding tells the peers the standing of this server, and the rivals that of its cluster. It returns the latter.
func (sb *splitBrain) shareStanding() peers.Standing {
	n := sb.node
	own := sb.standing()
	if n.bootstrapper.SetStanding(own) {
		n.shareStatement()
	}
	side := own
	for _, p := range n.peers {
		if p.member() && own != peers.StandingStarting {
			side = max(side, p.statement.Standing)
		}
	}
	if network, ok := n.config.Cluster.Network.(peers.Rivalry); ok && side != sb.announced {
		sb.announced = side
		network.SetStanding(side)
	}
	return side
}

// tick runs in each tick.
func (sb *splitBrain) tick(now time.Duration) {
	n := sb.node
	network := n.config.Cluster.Network
	if n.leaving() {
		n.storeLeave()
		return
	}
	if n.identity.Cluster == 0 {
		return
	}
	var rivals []peers.Rival
	if network, ok := network.(peers.Rivalry); ok {
		rivals = network.Rivals()
	}
	side := sb.shareStanding()
	var stronger, equal []string
	for _, rival := range rivals {
		if side == peers.StandingStreams && (rival.Standing == peers.StandingUnknown || rival.Standing >= side) {
			equal = append(equal, rival.Name)
		} else if sb.givesWay(side, rival) {
			stronger = append(stronger, rival.Name)
		}
	}
	var text string
	if len(equal) > 0 {
		text = fmt.Sprintf("is split into two clusters that both have streams, and clusters never merge. The other one has %s. "+
			"If that is another installation, delete nothing, and separate their routes. Otherwise an operator has to choose one side",
			listNames(equal))
	}
	if sb.split.due(text, now) {
		n.env.Log.Errorf("JetStream %s (see docs/operations.md#two-clusters)", text)
	}
	sb.losing++
	if len(stronger) == 0 {
		sb.losing = 0
	} else {
		text = fmt.Sprintf("leaves its cluster, which has no streams, and gives way to the cluster of %s", listNames(stronger))
	}
	publish(&n.unfit, text)
	if sb.losing >= losingTicks {
		n.leave(text)
	}
}

// givesWay reports whether a cluster with that standing gives way to the cluster of a rival.
func (sb *splitBrain) givesWay(side peers.Standing, rival peers.Rival) bool {
	switch {
	case side == peers.StandingStarting || side >= peers.StandingStreams:
		return false
	case rival.Standing == peers.StandingUnknown: // it may have streams; the server does not go back and forth between such rivals
		return rival.Cluster != sb.node.identity.Left
	}
	return rival.Standing > side || (rival.Standing == side && rival.Cluster < sb.node.identity.Cluster)
}

// leave takes this server out of its cluster, and restarts JetStream. The server applies no change from now on, so it gets no
// stream any more.
func (n *Node) leave(reason string) {
	membershipTransitions.Enter(&n.membership, leaveDue)
	publish(&n.unfit, reason)
	n.env.Log.Warnf("JetStream %s", reason)
	n.storeLeave()
}

// storeLeave removes the cluster from the identity file. A failed write may be durable, so each tick repeats it.
func (n *Node) storeLeave() {
	if n.membership != leaveDue {
		return
	}
	membershipTransitions.Enter(&n.membership, leaveStoring)
	n.store(func(id *bootstrap.Identity) { id.Leave(n.env.Random) }, func(_ bootstrap.Identity, err error) {
		if err != nil {
			membershipTransitions.Enter(&n.membership, leaveDue)
			if n.splitBrain.split.due(err.Error(), n.config.Clock()) {
				n.env.Log.Errorf("JetStream cannot leave its cluster: %v (see docs/operations.md#jetstream-has-stopped)", err)
			}
			return
		}
		membershipTransitions.Enter(&n.membership, leftCluster)
		if restart := n.config.Cluster.Restart; restart == nil {
			n.env.Log.Errorf("JetStream has left its cluster. Restart this server (see docs/operations.md#jetstream-has-stopped)")
		} else {
			restart()
		}
	})
}

// Unfit says why this server must get no clients even if it has a meta leader, or returns "". The subject of the sentence is
// left out. Any goroutine may call Unfit.
func (n *Node) Unfit() string { return published(&n.unfit) }
