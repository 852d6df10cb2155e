package harness

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"testing"
)

// noteReferenceRun appends the line "package test" to the file that REFERENCE_RUNS names, if it is set. The script
// conformance/run gives a second chance only to these tests.
func noteReferenceRun(tb testing.TB) {
	path := os.Getenv("REFERENCE_RUNS")
	build, ok := debug.ReadBuildInfo()
	if path == "" || !ok {
		return
	}
	test, _, _ := strings.Cut(tb.Name(), "/")
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		_, err = fmt.Fprintln(f, strings.TrimSuffix(build.Path, ".test"), test)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		tb.Errorf("REFERENCE_RUNS: %v", err)
	}
}
