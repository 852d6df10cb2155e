package main

import (
	"os"
	"path"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// outsideCI lists the test files that no suite compiles, with the make target that runs them.
var outsideCI = map[string]string{
	"account/claimstore/pipe_windows_test.go":      "windows",
	"conformance/backups/real_test.go":             "s3",
	"conformance/containers":                       "containers",
	"conformance/durability/platforms_test.go":     "arm",
	"conformance/kubernetes":                       "kubernetes",
	"conformance/monitoring/prometheus_test.go":    "prometheus",
	"conformance/operator/windows_service_test.go": "windows",
	"conformance/overload":                         "overload",
}

func TestEveryTestBelongsToATarget(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux compiles all tests of the suites")
	}
	t.Chdir("../..")
	tree, err := scan(".", "")
	if err != nil {
		t.Fatal(err)
	}
	builds := map[string][]string{} // for each test, the tags with which it runs
	for _, s := range suites {
		tags := strings.Join(s.tags, ",")
		tests := 0
		for _, j := range s.jobs(tree) {
			tests += len(j.tests)
			if s.skip != "" && len(j.tests) == 0 && len(suite{packages: []string{j.folder}}.jobs(tree)[0].tests) > 0 {
				t.Errorf("suite %s leaves out all tests of %s", s.name, j.folder)
			}
			for _, test := range j.tests {
				name := j.folder + " " + test
				if slices.Contains(builds[name], tags) {
					t.Errorf("suite %s runs %s a second time", s.name, name)
				}
				builds[name] = append(builds[name], tags)
			}
		}
		if tests == 0 {
			t.Errorf("suite %s has no tests", s.name)
		}
	}
	for _, f := range tree {
		for file, tests := range f.files {
			for _, test := range tests {
				if builds[f.name+" "+test] == nil && outsideCI[f.name] == "" && outsideCI[path.Join(f.name, file)] == "" {
					t.Errorf("no target runs %s of %s/%s", test, f.name, file)
				}
			}
		}
	}
	makefile, err := os.ReadFile("Makefile")
	if err != nil {
		t.Fatal(err)
	}
	for file, target := range outsideCI {
		if !matches(`(?m)^`+target+`:`, string(makefile)) {
			t.Errorf("the Makefile lacks %s, which runs %s", target, file)
		}
	}
}
