package sim

import (
	"cmp"
	"maps"
	"slices"
	"testing"
	"time"

	"peregrine/internal/testworld/seeds"
)

// TestContinuousBackup runs some seeds in which the servers back up to a place with faults. `make sim KIND=backup` runs many.
func TestContinuousBackup(t *testing.T) {
	first, counts, begun := seeds.Of(t, 1), map[string]int{}, time.Now()
	for seed := first; seed < first+cmp.Or(*runs, 6) && (*duration == 0 || time.Since(begun) < *duration); seed++ {
		r := Run(Options{Seed: seed, Servers: serversOf(t, "1,3,3", seed), backup: true, Trace: traceFile(t)})
		counts["run"]++
		if r.Failure != nil {
			t.Errorf("seed %d: %v\nrepeat it with: make sim KIND=backup SEED=%[1]d SEQUENCES=1 TRACE=trace.txt", seed, r.Failure)
		}
		for name, n := range r.Counts {
			counts[name] += n
		}
	}
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%9d %s", counts[name], name)
	}
	for _, name := range []string{"restored point", "compared message of a point", "ordered point", "stored meta/base",
		"refusal at the place", "lost answer at the place", "late effect at the place", "outage at the place", "kill at the place"} {
		if *runs == 0 && !t.Failed() && counts[name] == 0 {
			t.Errorf("no run has any %q", name)
		}
	}
}

func TestSameSeedSameBackup(t *testing.T) {
	o := Options{Seed: seeds.Of(t, 1), Digest: true, backup: true}
	if one, other := Run(o), Run(o); one.Digest != other.Digest {
		t.Errorf("seed %d has two digests", o.Seed)
	}
}
