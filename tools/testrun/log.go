package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

// An event is a line of go test -json.
type event struct {
	Action  string
	Package string
	Test    string
	Output  string
	Elapsed float64
}

// A result is the outcome of a test or a package.
type result struct {
	action string // "pass", "fail", "skip", or empty if it has not ended
	output strings.Builder
}

func (r *result) ok() bool { return r.action == "pass" || r.action == "skip" }

// A packageLog has the results of one package. A repeated test has those of its last run.
type packageLog struct {
	result
	tests    map[string]*result
	repeated []string
	err      error // the log is missing or damaged
}

func readLog(name string) *packageLog {
	log := &packageLog{tests: map[string]*result{}}
	f, err := os.Open(name)
	if err != nil {
		log.err = err
		return log
	}
	defer f.Close()
	events := json.NewDecoder(f)
	for {
		var e event
		if err := events.Decode(&e); err != nil {
			if !errors.Is(err, io.EOF) {
				log.err = fmt.Errorf("%s: %w", name, err)
			}
			return log
		}
		log.apply(e)
	}
}

func (l *packageLog) apply(e event) {
	if e.Action == "start" { // a second start repeats the failed tests
		l.result = result{}
		l.repeated = l.failedTopLevel()
		for _, test := range l.repeated {
			maps.DeleteFunc(l.tests, func(name string, _ *result) bool { return within(name, test) })
		}
	}
	r := &l.result
	if e.Test != "" {
		if l.tests[e.Test] == nil {
			l.tests[e.Test] = &result{}
		}
		r = l.tests[e.Test]
	}
	switch e.Action {
	case "output":
		if !framing.MatchString(e.Output) {
			r.output.WriteString(e.Output)
		}
	case "pass", "fail", "skip":
		r.action = e.Action
	}
}

// framing matches the lines with which the testing package marks the progress of a test.
var framing = regexp.MustCompile(`^(=== (RUN|PAUSE|CONT|NAME) |--- (PASS|FAIL|SKIP): )`)

// within reports whether a test is parent or one of its subtests.
func within(test, parent string) bool { return strings.HasPrefix(test+"/", parent+"/") }

// failed returns the tests that have failed or not ended, in the order of their names.
func (l *packageLog) failed() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.tests)), func(name string) bool { return l.tests[name].ok() })
}

func (l *packageLog) failedTopLevel() []string {
	return slices.DeleteFunc(l.failed(), func(name string) bool { return strings.Contains(name, "/") })
}

var crash = regexp.MustCompile(`(?m)^(panic|fatal error): `)

func (l *packageLog) printFailures(w io.Writer) {
	for _, name := range slices.Sorted(maps.Keys(l.tests)) {
		r := l.tests[name]
		// go test attributes a crash to the test that printed last, which may have passed.
		if !r.ok() || crash.MatchString(r.output.String()) {
			fmt.Fprintf(w, "--- FAIL: %s\n%s", name, r.output.String())
		}
	}
	fmt.Fprint(w, l.output.String())
}
