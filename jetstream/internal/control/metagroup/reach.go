package metagroup

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"peregrine/internal/seams/peers"
)

// Each member tells the others which servers of its cluster it hears. A server is cut from another one if it does not hear that
// server, while a majority does. It then hands its groups to the servers that hear all that it hears, and more. So no group moves
// in a circle.

// reachState finds partial partitions.
type reachState struct {
	missed  map[peers.ServerID]int // ticks in a row in which only others have heard a server
	cut     bool
	better  []peers.ServerID
	line    repeatedLine
	trouble atomic.Pointer[string]
}

// cutTicks exceeds the time by which servers usually differ in noticing that another one has come or gone.
const cutTicks = int(2 * time.Second / tickInterval)

func (r *reachState) tick(n *Node, now time.Duration) {
	own := n.peers[n.self].status.Hears
	cut := r.findCuts(n, own)
	var better []peers.ServerID
	var names []string
	for _, id := range cut {
		names = append(names, n.view.Peer(id).Name)
	}
	for _, id := range own {
		theirs := n.peers[id].status.Hears
		hears := func(other peers.ServerID) bool { return slices.Contains(theirs, other) }
		if slices.ContainsFunc(cut, hears) && !slices.ContainsFunc(own, func(other peers.ServerID) bool { return !hears(other) }) {
			better = append(better, id)
		}
	}
	r.cut = len(cut) > 0
	text := ""
	if r.cut {
		text = fmt.Sprintf("cannot reach %s, although other servers can: the network is partly down", listNames(names))
	}
	publish(&r.trouble, text)
	if r.line.due(text, now) {
		n.env.Log.Warnf("JetStream %s (see docs/operations.md#a-network-is-half-broken)", text)
	}
	if !slices.Equal(better, r.better) {
		r.better = better
		n.view.SetBetterConnected(better)
		if n.config.ReachChanged != nil {
			n.config.ReachChanged()
		}
	}
}

// hears returns the servers of this cluster that are up. It leaves out those to which a route is missing, because consumers need routes.
func (n *Node) hears() []peers.ServerID {
	up := n.upIn(n.env.ClusterName)
	if n.config.Cluster.Unrouted == nil {
		return up
	}
	unrouted := n.config.Cluster.Unrouted()
	return slices.DeleteFunc(up, func(id peers.ServerID) bool { return slices.Contains(unrouted, n.peers[id].statement.Name) })
}

// findCuts returns the servers from which this one is cut. own has those that it hears.
func (r *reachState) findCuts(n *Node, own []peers.ServerID) (cut []peers.ServerID) {
	before := r.missed
	r.missed = nil
	if !slices.ContainsFunc(own, func(id peers.ServerID) bool { return !slices.Equal(n.peers[id].status.Hears, own) }) {
		return nil
	}
	var all []peers.ServerID
	for _, s := range n.view.Servers() {
		if s.Cluster == n.env.ClusterName {
			all = append(all, s.ID())
		}
	}
	r.missed = map[peers.ServerID]int{}
	for _, id := range all {
		witnesses := 0
		for _, other := range own {
			if slices.Contains(n.peers[other].status.Hears, id) {
				witnesses++
			}
		}
		if slices.Contains(own, id) || witnesses == 0 || 2*(witnesses+1) <= len(all) {
			continue
		}
		r.missed[id] = before[id] + 1
		if r.missed[id] >= cutTicks {
			cut = append(cut, id)
		}
	}
	return cut
}

// Cut names the servers that only this one cannot reach, or returns "". Any goroutine may call it.
func (n *Node) Cut() string { return published(&n.reach.trouble) }
