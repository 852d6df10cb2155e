package sim

import (
	"slices"
	"strings"
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
)

// loseMajority ends a run: most disks are wiped, or all, and the servers start in any order. This comes last, because only
// a cluster at rest has all its data on each server. The result is true if the clients must still find all their data.
func (w *world) loseMajority(r virtual.Random) (complete bool) {
	w.s.Sleep(time.Second)
	nodes := slices.Clone(w.nodes)
	r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	kept := nodes[:r.Between(1, len(nodes)/2)]
	last := time.Duration(0)
	for _, n := range nodes {
		d := r.Duration(time.Millisecond, 10*time.Second)
		n.Outage(node.Kill, d)
		if !slices.Contains(kept, n) {
			n.Wipe()
			n.ListMajority(10 * time.Second)
			n.ExpectRemoval() // it may found a second cluster, and give that up
		}
		last = max(last, d)
	}
	w.s.Count("wiped majority")
	w.s.Sleep(last + 2*node.RecoveryTime)
	for _, n := range nodes {
		health := strings.Join(n.Health(), "\n")
		if !strings.Contains(health, "a majority has lost its data") && !w.network.Whole() { // without streams in files, it goes on
			w.s.Abort(virtual.Diverged, "most disks are wiped, and the health check of %s says %q", n.Name(), health)
		}
	}
	if r.Percent(30) {
		w.s.Count("all disks wiped")
		for _, n := range kept {
			n.Wipe()
			n.ExpectRemoval()
			w.s.Sleep(r.Duration(time.Millisecond, 3*time.Second))
		}
		w.heal()
		return false
	}
	operator := virtual.Pick(r, nodes...).DialSystem()
	operator.Publish(node.Message{To: "$JS.API.META.RESCUE", Payload: []byte(`{"quorum_needed":1}`)})
	w.order() // Whole overlooks a stream whose last replica is on a server that once had a loss
	w.heal()
	operator.Close()
	return len(nodes) == 3
}
