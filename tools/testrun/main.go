package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// A runner holds the settings of one invocation.
type runner struct {
	goCommand  string
	logs       string
	only       string
	run        string
	short      bool
	strict     bool
	reportOnly bool
	out        io.Writer
}

// errFailed means that the report shows a failure.
var errFailed = errors.New("failed")

func main() {
	r := runner{out: os.Stdout}
	flag.StringVar(&r.goCommand, "go", "go", "the go `command`")
	flag.StringVar(&r.logs, "logs", "bin/test-logs", "`folder` of the logs")
	flag.StringVar(&r.only, "only", "", "run only these `packages`, given as folders; the logs of the others stay")
	flag.StringVar(&r.run, "run", "", "run only the top-level tests that match this `pattern`, with logs in LOGS/partial")
	flag.BoolVar(&r.short, "short", false, "pass -short to the tests")
	flag.BoolVar(&r.strict, "strict", false, "fail on a skip, retry or weakened test that expected.txt does not list")
	flag.BoolVar(&r.reportOnly, "report", false, "run nothing, and report from the logs")
	flag.Parse()
	chosen, err := choose(flag.Args())
	if err == nil {
		err = r.main(chosen, expectedText)
	}
	if err != nil {
		if !errors.Is(err, errFailed) {
			fmt.Fprintln(os.Stderr, "testrun:", err)
		}
		os.Exit(1)
	}
}

// choose returns the suites of the targets. The name of a suite counts as a target, and "all" stands for every suite.
func choose(targets []string) (chosen []suite, err error) {
	for _, target := range targets {
		before := len(chosen)
		for _, s := range suites {
			if target == s.target || target == s.name || target == "all" {
				chosen = append(chosen, s)
			}
		}
		if len(chosen) == before {
			return nil, fmt.Errorf("unknown target %q", target)
		}
	}
	return chosen, nil
}

func (r runner) main(chosen []suite, expected string) error {
	rules, err := parseRules(expected)
	if err != nil {
		return err
	}
	if _, err := regexp.Compile(r.run); err != nil {
		return err
	}
	tree, err := scan(".", "")
	if err != nil {
		return err
	}
	if r.run != "" {
		r.logs = filepath.Join(r.logs, "partial")
	}
	var total report
	for _, s := range chosen {
		jobs := r.narrow(s.jobs(tree))
		if len(jobs) > 0 && !r.reportOnly {
			if err := r.runSuite(s, jobs); err != nil {
				total.failures = append(total.failures, fmt.Sprintf("suite %s: %v", s.name, err))
			}
		}
		for _, j := range jobs {
			total.add(j, readLog(r.logFile(s, importPath(j.folder))))
		}
	}
	return total.print(r.out, rules, r.strict)
}

// narrow applies -only and -run.
func (r runner) narrow(jobs []job) (kept []job) {
	for _, j := range jobs {
		named := slices.ContainsFunc(strings.Fields(r.only), func(name string) bool { return path.Clean(name) == j.folder })
		j.tests = slices.DeleteFunc(j.tests, func(test string) bool { return !matches(r.run, test) })
		if (named || r.only == "") && (len(j.tests) > 0 || r.run == "") {
			kept = append(kept, j)
		}
	}
	return kept
}

func (r runner) logFile(s suite, pkg string) string {
	return filepath.Join(r.logs, s.name, strings.ReplaceAll(pkg, "/", ".")+".json")
}
