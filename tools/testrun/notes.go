package main

import (
	_ "embed"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A note is a skip, a retry or a weakened test.
type note struct{ kind, folder, test, reason string }

var (
	marker   = regexp.MustCompile(`\b(RETRY|WEAKENED): *(.*)`)
	logEntry = regexp.MustCompile(`(?m)^    \S+:\d+:(.*(?:\n        .*)*)`)
)

func notesOf(folder, test string, r *result) (notes []note) {
	for _, match := range marker.FindAllStringSubmatch(r.output.String(), -1) {
		notes = append(notes, note{match[1], folder, test, match[2]})
	}
	if r.action == "skip" && test != "" {
		reason := ""
		for _, match := range logEntry.FindAllStringSubmatch(r.output.String(), -1) { // t.Skip writes the last entry
			reason = strings.Join(strings.Fields(match[1]), " ")
		}
		notes = append(notes, note{"SKIP", folder, test, reason})
	}
	return notes
}

//go:embed expected.txt
var expectedText string

// A rule is a line of expected.txt.
type rule struct {
	kind                 string
	folder, test, reason *regexp.Regexp
}

var ruleLine = regexp.MustCompile(`^(SKIP|RETRY|WEAKENED) +(\S+) +(\S+) +(.+)$`)

func parseRules(text string) (rules []rule, err error) {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		f := ruleLine.FindStringSubmatch(line)
		if f == nil {
			return nil, fmt.Errorf("expected.txt: %q lacks a kind, folder, test or reason", line)
		}
		rules = append(rules, rule{f[1], wildcard(f[2]), wildcard(f[3]), wildcard(f[4])})
	}
	return rules, nil
}

// wildcard compiles a pattern in which * stands for any text.
func wildcard(pattern string) *regexp.Regexp {
	return regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + "$")
}

func (n note) expected(rules []rule) bool {
	return slices.ContainsFunc(rules, func(r rule) bool {
		return r.kind == n.kind && r.folder.MatchString(n.folder) && r.test.MatchString(n.test) && r.reason.MatchString(n.reason)
	})
}
