package sim

import (
	"testing"

	"peregrine/internal/testworld/seeds"
)

// TestScarcity runs short seeds with too little CPU, memory or disk. `make sim SCARCE=1 SERVERS=3,3,5` runs many.
func TestScarcity(t *testing.T) {
	t.Parallel()
	first, counts := seeds.Of(t, 3), map[string]int{}
	for seed := first; seed < first+3; seed++ {
		for name, n := range check(t, Options{Seed: seed, Servers: 3, scarce: true}).Counts {
			counts[name] += n
		}
	}
	for _, name := range []string{"wait for a scarce processor", "wait for a scarce disk", "refusal for memory", "crash in a flood"} {
		if !t.Failed() && counts[name] == 0 {
			t.Errorf("no run has any %q", name)
		}
	}
}
