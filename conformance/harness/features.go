package harness

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
)

// referenceVersion returns the release of the reference server.
var referenceVersion = sync.OnceValues(func() (string, error) {
	path, err := built[Reference]()
	if err != nil {
		return "", err
	}
	out, err := exec.Command(path, "-v").Output()
	_, version, _ := strings.Cut(string(out), ": v")
	version, _, _ = strings.Cut(strings.TrimSpace(version), " ")
	return version, err
})

// Since reports whether the reference server is of a release, such as "2.15.4", or a later one. It is for tests that
// migrate from whichever release REFERENCE_BIN names.
func Since(tb testing.TB, release string) bool {
	tb.Helper()
	numbers := func(version string) []int {
		n := make([]int, 3)
		if _, err := fmt.Sscanf(version, "%d.%d.%d", &n[0], &n[1], &n[2]); err != nil {
			tb.Fatalf("the version %q: %v", version, err)
		}
		return n
	}
	version, err := referenceVersion()
	if err != nil {
		tb.Fatal(err)
	}
	return slices.Compare(numbers(version), numbers(release)) >= 0
}
