package engine

import (
	"testing"
	"time"

	"peregrine/internal/testworld/simfs"
)

// A shard without work wakes up less often, and again every second when there is work.
func TestRest(t *testing.T) {
	e, _, err := Open(simfs.NewMem(), Options{Workers: 1, ScrubRate: -1})
	must(t, err)
	s, now := e.shards[0], int64(1e18)
	steps := func(d time.Duration, work func()) (n int) {
		for end := now + int64(d); now < end; n++ {
			work()
			s.Step(now)
			for e.turn() {
			}
			if !s.bell.Clear() {
				now += int64(s.sleep(now))
			}
		}
		return n
	}
	if n := steps(10*time.Minute, func() {}); n > 300 {
		t.Errorf("%d steps in ten minutes without work", n)
	}
	busy := func() {
		for range 2 * restSteps {
			s.Step(now)
		}
	}
	steps(time.Minute, busy)
	if s.trimAt-now > trimEvery {
		t.Errorf("a busy shard rests for %v", time.Duration(s.trimAt-now))
	}
	must(t, e.Close())
}
