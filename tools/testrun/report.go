package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// A report sums up the logs of a run. Its counts include subtests.
type report struct {
	passed, skipped int
	failures        []string
	notes           []note
}

func (r *report) add(j job, log *packageLog) {
	if log.err != nil {
		r.failures = append(r.failures, fmt.Sprintf("%s: no result: %v", j.folder, log.err))
		return
	}
	r.notes = append(r.notes, notesOf(j.folder, "", &log.result)...)
	for _, test := range log.repeated {
		r.notes = append(r.notes, note{"RETRY", j.folder, test, "nats-server failed where no Peregrine took part"})
	}
	for _, test := range slices.Sorted(maps.Keys(log.tests)) {
		r.notes = append(r.notes, notesOf(j.folder, test, log.tests[test])...)
		switch log.tests[test].action {
		case "pass":
			r.passed++
		case "skip":
			r.skipped++
		case "fail":
			r.failures = append(r.failures, j.folder+" "+test)
		default:
			r.failures = append(r.failures, j.folder+" "+test+": did not end")
		}
	}
	if !log.ok() && len(log.failed()) == 0 {
		r.failures = append(r.failures, j.folder+": did not compile, or failed outside its tests")
		return
	}
	missing := slices.DeleteFunc(slices.Clone(j.tests), func(test string) bool { return log.tests[test] != nil })
	if len(missing) > 0 {
		slices.Sort(missing)
		r.failures = append(r.failures, j.folder+" "+strings.Join(missing, " ")+": did not run")
	}
}

// print writes the report, and returns errFailed if it has a failure.
func (r *report) print(w io.Writer, rules []rule, strict bool) error {
	var expected, unexpected []note
	for _, n := range r.notes {
		if n.expected(rules) {
			expected = append(expected, n)
			continue
		}
		unexpected = append(unexpected, n)
		if strict {
			r.failures = append(r.failures, fmt.Sprintf("%s %s: unexpected %s", n.folder, n.test, n.kind))
		}
	}
	if r.passed+r.skipped+len(r.failures) == 0 {
		r.failures = append(r.failures, "no test was selected")
	}
	printNotes(w, "Expected skips, retries and weakened tests:", expected)
	printNotes(w, "Not listed in tools/testrun/expected.txt, so CI fails on these:", unexpected)
	fmt.Fprintln(w)
	for _, failure := range r.failures {
		fmt.Fprintln(w, "FAILED", failure)
	}
	fmt.Fprintf(w, "%d passed, %d failed, %d skipped\n", r.passed, len(r.failures), r.skipped)
	if len(r.failures) > 0 {
		return errFailed
	}
	return nil
}

// printNotes lists the tests under their reasons.
func printNotes(w io.Writer, title string, notes []note) {
	if len(notes) == 0 {
		return
	}
	fmt.Fprintf(w, "\n%s\n", title)
	tests := map[string][]string{}
	for _, n := range notes {
		heading := fmt.Sprintf("%s %s: %.300s", n.kind, n.folder, cmp.Or(n.reason, "no reason given"))
		tests[heading] = append(tests[heading], cmp.Or(n.test, "(the whole package)"))
	}
	for _, heading := range slices.Sorted(maps.Keys(tests)) {
		fmt.Fprintf(w, "  %s\n      %s\n", heading, strings.Join(tests[heading], "\n      "))
	}
}
