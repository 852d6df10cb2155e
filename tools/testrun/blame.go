package main

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// A use says that a test has used a kind of server: "peregrine", "reference" or "only-reference".
type use struct{ test, kind string }

// usesOf reads the lines "package test kind" that conformance/harness/runs.go writes.
func usesOf(text, pkg string) (uses []use) {
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == pkg {
			uses = append(uses, use{f[1], f[2]})
		}
	}
	return uses
}

var fatal = regexp.MustCompile(`died by itself|panic: |fatal error: `)

// excused returns the failed top-level tests of a package if nats-server alone has caused all its failures, and otherwise nil.
func excused(log *packageLog, uses []use) []string {
	if log.action != "fail" || fatal.MatchString(log.output.String()) {
		return nil
	}
	failed := log.failed()
	for _, test := range failed {
		r := log.tests[test]
		if r.action == "" || fatal.MatchString(r.output.String()) {
			return nil
		}
		hasFailedSubtest := slices.ContainsFunc(failed, func(other string) bool { return other != test && within(other, test) })
		if !hasFailedSubtest && !onlyReference(test, uses) {
			return nil
		}
	}
	return log.failedTopLevel()
}

// onlyReference reports whether all servers of a test, its subtests and its parents are nats-servers.
func onlyReference(test string, uses []use) bool {
	if slices.ContainsFunc(uses, func(u use) bool { return u.kind == "peregrine" && within(u.test, test) }) {
		return false
	}
	found := false
	for {
		switch {
		case slices.Contains(uses, use{test, "peregrine"}):
			return false
		case slices.Contains(uses, use{test, "only-reference"}):
			return true
		case slices.Contains(uses, use{test, "reference"}):
			found = true
		}
		parent, _ := path.Split(test)
		if parent == "" {
			return found
		}
		test = strings.TrimSuffix(parent, "/")
	}
}
