package sim

import (
	"cmp"
	"slices"
	"testing"

	"peregrine/internal/seeds"
)

// Few random runs have a second cluster, so this test has only such runs. -runs gives it more seeds.
func TestSecondCluster(t *testing.T) {
	first, moves := seeds.Of(t, 1), 0
	for seed := first; seed < first+cmp.Or(*runs, 5); seed++ {
		r := Run(Options{Seed: seed, Servers: 3, Trace: traceFile(t), faults: slices.Concat(faults, clusterFaults), loss: anyLoss, changes: true, remote: true})
		if moves += r.Counts["move to a cluster"]; r.Failure != nil {
			t.Errorf("-seed=%d: %v", seed, r.Failure)
		}
	}
	if moves == 0 {
		t.Error("no stream has moved to another cluster")
	}
}
