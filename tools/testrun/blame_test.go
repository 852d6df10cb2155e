package main

import (
	"strings"
	"testing"
)

func TestOnlyFailuresOfNatsServerAreExcused(t *testing.T) {
	// used has pairs of a test and its use of servers, separated by commas.
	check := func(want bool, log *packageLog, used string) {
		t.Helper()
		lines := "other TestA/r peregrine\nother TestA/no_server reference\npkg " + strings.ReplaceAll(used, ", ", "\npkg ")
		if got := excused(log, usesOf(lines, "pkg")); (len(got) > 0) != want {
			t.Errorf("excused: %v", got)
		}
	}
	failure := func(subtests ...string) *packageLog {
		log := &packageLog{tests: map[string]*result{"TestA": {action: "fail"}}}
		for _, name := range subtests {
			log.apply(event{Action: "fail", Test: "TestA/" + name})
		}
		log.apply(event{Action: "fail"})
		return log
	}

	const apart = "TestA/r reference, TestA/p peregrine, TestA/rp reference, TestA/rp peregrine"
	check(true, failure("r"), apart)
	check(true, failure("r", "r/cell"), apart)
	check(false, failure("p"), apart)
	check(false, failure("rp"), apart)
	check(false, failure("r", "p"), apart)
	check(false, failure("p", "pr"), "TestA/p peregrine, TestA/pr reference")
	check(false, failure("no_server"), apart)
	check(false, failure(), apart) // the comparison of the outcomes
	check(false, failure(), "TestA reference, TestA/p peregrine")
	check(true, failure(), "TestA reference, TestAB peregrine")

	const shared = "TestA reference, TestA peregrine, "
	check(false, failure("r"), shared+"TestA/r reference")
	check(true, failure("r"), shared+"TestA/r only-reference")
	check(false, failure("r"), shared+"TestA/r only-reference, TestA/r peregrine")

	for _, e := range []event{
		{Action: "output", Test: "TestA", Output: "peregrine died by itself"},
		{Action: "output", Output: "panic: test timed out"},
		{Action: "run", Test: "TestA/r/cut_short"},
	} {
		log := failure("r")
		log.apply(e)
		check(false, log, apart)
	}
}
