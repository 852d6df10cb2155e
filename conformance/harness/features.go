package harness

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Version is the release of nats-server that Peregrine reports. The reference server may be a later one.
const Version = "2.15.3"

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

// Before reports whether the seat has a nats-server that is older than a release, such as "2.15.4". A test uses it where
// that release has changed a behaviour, so that it passes with either reference.
func Before(tb testing.TB, seat Seat, release string) bool {
	tb.Helper()
	if seat != Reference {
		return false
	}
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
	return slices.Compare(numbers(version), numbers(release)) < 0
}

// Since reports whether the seat has a nats-server of a release or a later one. A test uses it where Peregrine differs from that release.
func Since(tb testing.TB, seat Seat, release string) bool {
	tb.Helper()
	return seat == Reference && !Before(tb, seat, release)
}

// SkipSince ends a test in which the reference server differs from Peregrine since a release. docs/compatibility.md must
// list the difference. The test still runs with an earlier reference.
func SkipSince(tb testing.TB, release, difference string) {
	tb.Helper()
	if Since(tb, Reference, release) {
		tb.Skipf("since %s, nats-server %s", release, difference)
	}
}

// SameVersion prepares a text of either server for a comparison with a later reference server. It replaces that server's
// release by Version.
func SameVersion(text string) string {
	version, err := referenceVersion()
	if err != nil || version == "" || version == Version { // a test that starts the reference server reports the error
		return text
	}
	return strings.ReplaceAll(text, version, Version)
}

// NewInVarz are the keys that /varz has from nats-server 2.15.4 on, and Peregrine lacks by default.
var NewInVarz = []string{"key_algorithms", "max_connect_line"}
