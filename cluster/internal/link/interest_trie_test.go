package link

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"peregrine/internal/testworld/seeds"
)

// The parts of an interest table have what a single map has, and stay small enough for one turn of a loop.
func TestInterestTableParts(t *testing.T) {
	rng := rand.New(rand.NewPCG(seeds.Of(t, 1), 0))
	g, want := new(InterestTable), make(map[Interest]Entry)
	check := func(when string) {
		t.Helper()
		n := 0
		for s := range g.stripes.Load() {
			for _, p := range g.stripes.Load()[s].all() {
				if len(p.entries) > partMax {
					t.Errorf("%s: a part has %d entries", when, len(p.entries))
				}
				n += len(g.stripes.Load()[s].keys(p))
			}
		}
		if n != len(want) {
			t.Errorf("%s: %d entries, want %d", when, n, len(want))
		}
		for i, e := range want {
			if s, hash := g.at(i); s.get(hash, i).Own != e.Own {
				t.Fatalf("%s: %v has %d subscribers, want %d", when, i, s.get(hash, i).Own, e.Own)
			}
		}
	}
	set := func(i Interest, own int32) {
		s, hash := g.at(i)
		s.set(hash, i, Entry{Own: own})
		if want[i] = (Entry{Own: own}); own == 0 {
			delete(want, i)
		}
	}
	random := func() Interest { return Interest{Subject: fmt.Sprint("a.", rng.IntN(300_000))} }
	for range 200_000 {
		set(random(), rng.Int32N(3))
	}
	check("many subjects")
	for i := range want {
		set(i, 0)
	}
	check("none")
	for n := range 3 * partMax { // they cannot be divided
		i := Interest{Subject: "a", Queue: fmt.Sprint(n)}
		s, hash := g.at(i)
		s.set(hash, i, Entry{Own: 1})
		if s.get(hash, i).Own != 1 {
			t.Fatalf("group %d is missing", n)
		}
	}
}
