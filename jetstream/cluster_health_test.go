package jetstream

import (
	"testing"
	"time"

	"peregrine/raft"
)

// A follower fails the health check until its leader confirms it, and again if it stays behind in the same term.
func TestFollowerThatFallsBehindIsNotHealthy(t *testing.T) {
	const current, behind, silent = "current", "behind", "silent"
	var c confirmation
	status, now := &raft.Status{Replica: 7, Term: 2}, time.Hour
	check := func(wait time.Duration, answer string, healthy bool) {
		t.Helper()
		now += wait
		if c = c.after(status, answer != silent, answer == current, now); c.holds(status) != healthy {
			t.Fatalf("healthy is %t with %+v", !healthy, c)
		}
	}
	check(0, behind, false)
	check(0, silent, false)
	check(0, current, true)
	check(time.Minute, silent, true)
	check(time.Minute, behind, true)
	check(lagPatience-1, behind, true)
	check(1, current, true)
	check(time.Minute, behind, true)
	check(lagPatience, behind, false)
	check(time.Second, silent, false)
	check(0, current, true)
	status.Term++
	check(0, behind, false)
}

func TestMissingRoutesFailTheHealthCheckOnlyAtTheStart(t *testing.T) {
	var c *routeCheck
	check := func(at time.Duration, complete, wantPassed, wantGaveUp bool) {
		t.Helper()
		if passed, gaveUp := c.note(complete, time.Hour+at); passed != wantPassed || gaveUp != wantGaveUp {
			t.Fatalf("passed is %t, and gaveUp is %t", passed, gaveUp)
		}
	}
	c = new(routeCheck)
	check(0, false, false, false)
	check(time.Second, true, true, false)
	check(time.Minute, false, true, false)
	c = new(routeCheck)
	check(0, false, false, false)
	check(routePatience-1, false, false, false)
	check(routePatience, false, true, true)
	check(routePatience, false, true, false)
}
