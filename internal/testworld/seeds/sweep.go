package seeds

import (
	"flag"
	"iter"
	"testing"
)

var whole = flag.Bool("whole", false, "sweeps take every position, not a sample (make sweep)")

// Whole reports whether sweeps include every position.
func Whole() bool { return *whole }

// Sweep returns positions from 0 to size at which a test damages a file. With
// -whole it returns all of them, else a random sample with one position per
// step on average.
func Sweep(t testing.TB, size, step int64) iter.Seq[int64] {
	t.Helper()
	if *whole {
		step = 1
	}
	random := Rand(t, uint64(size))
	return func(yield func(int64) bool) {
		for at := random.Int64N(step); at < size; at += 1 + random.Int64N(2*step-1) {
			if !yield(at) {
				return
			}
		}
	}
}
