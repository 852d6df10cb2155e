package sim

import (
	"time"

	"peregrine/internal/testworld/sim/node"
	"peregrine/internal/testworld/sim/virtual"
)

// A server without clients has settleTime for its background work. After that, there must be an interval of restSeconds in which it
// runs at most restSteps steps for each server: timers, the scrubber, and heartbeats.
const (
	settleTime  = 15 * time.Second
	restSeconds = 5
	restSteps   = 1000
)

// rest checks that servers without clients come to rest.
//
// A pass of the scrubber over many small blocks can exceed restSteps, and two passes can fall into adjacent intervals. So the interval
// slides by one second at a time, until it fits into the pause between two passes.
func (w *world) rest() {
	w.s.Sleep(settleTime)
	deadline := w.s.Now() + int64(node.ScrubTime)
	samples := [][]int{w.stepCounts()}
	for {
		w.s.Sleep(time.Second)
		samples = append(samples, w.stepCounts())
		if len(samples) <= restSeconds {
			continue
		}
		server, steps := restless(samples[0], samples[restSeconds])
		if server == 0 {
			return
		}
		if w.s.Now() >= deadline {
			w.s.Abort(virtual.Restless, "server %d has run %d steps in %d s without clients", server, steps, restSeconds)
		}
		samples = samples[1:]
	}
}

// stepCounts returns the number of steps that each server has run.
func (w *world) stepCounts() (counts []int) {
	for _, n := range w.nodes {
		counts = append(counts, n.Steps())
	}
	return counts
}

// restless returns the number of a server that has run too many steps between two results of stepCounts, or 0.
func restless(before, after []int) (server, steps int) {
	for i := range before {
		if steps := after[i] - before[i]; steps > restSteps*len(before) {
			return i + 1, steps
		}
	}
	return 0, 0
}
