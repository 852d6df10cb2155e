package sim

import (
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
)

// spoilClock sets the wall clock of the first server far off for a time. The other clocks are right, so no client may notice.
func spoilClock(w *world, r virtual.Random, _ *node.Node) {
	if n := w.nodes[0]; n.KnowsTime() {
		n.SpoilClock(virtual.Pick(r, time.Minute, time.Hour, 400*24*time.Hour) * virtual.Pick[time.Duration](r, 1, 1, -1))
		w.s.After(r.Duration(time.Second, 30*time.Second), func() { n.SpoilClock(0) })
	}
}
