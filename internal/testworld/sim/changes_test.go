package sim

import (
	"slices"
	"testing"
)

// Few random runs have the changes in this file, so these tests have only such runs. -runs gives them more seeds.

func TestSecondCluster(t *testing.T) {
	focus(t, "move to a cluster", Options{Servers: 3, faults: slices.Concat(faults, clusterFaults), loss: anyLoss, changes: true,
		remote: true})
}

// growing has streams with one replica, which an operator scales and moves.
var growing = Options{Servers: 3, faults: slices.Concat(faults, clusterFaults), changes: true, single: true}

func TestStreamsBecomeGroups(t *testing.T) { focus(t, "scaling", growing) }
