package sim

import (
	"slices"
	"time"

	"peregrine/internal/testworld/sim/load"
	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
)

// fillDisks fills the disks of one, some or all servers, for longer than a failover may take. The other program leaves
// nothing, or so much that the servers' own messages take the rest. Some servers start again meanwhile, without a free byte.
func fillDisks(w *world, r virtual.Random, _ *node.Node) {
	nodes := slices.Clone(w.nodes)
	r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	d := r.Duration(load.FailoverTime, 3*load.FailoverTime)
	for _, n := range nodes[:r.Between(1, len(nodes))] {
		n.FillDisk(virtual.Pick(r, 0, 0, 50, 110, 150), d)
		if !r.Percent(30) {
			continue
		}
		how := drawEnding(r)
		w.s.After(r.Duration(time.Second, d), func() {
			if !w.healing && w.s.Now() >= w.sparedUntil {
				n.End(how)
				n.FillAgain()
			}
		})
	}
}
