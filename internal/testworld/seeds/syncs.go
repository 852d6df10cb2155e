package seeds

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	syncs      = regexp.MustCompile(`\.(Sync|SyncData|SyncDir|WriteSync)\(|vfs\.WriteFile\(`)
	sourceLine = regexp.MustCompile(`^[^:]+:[0-9]+`)
)

// CheckSyncs reports each place in the current package that syncs data and is not in
// sites. Each key of sites begins with "file.go:line", like a simfs.Call.Site. Lines
// that contain a text from except belong to the tests of another package and are
// ignored.
func CheckSyncs(t testing.TB, sites map[string]bool, except ...string) {
	t.Helper()
	reached := make(map[string]bool, len(sites))
	for site := range sites {
		reached[sourceLine.FindString(site)] = true
	}
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		n := 0
		for line := range strings.Lines(string(text)) {
			n++
			code, _, _ := strings.Cut(line, "//")
			other := func(text string) bool { return strings.Contains(code, text) }
			if syncs.MatchString(code) && !slices.ContainsFunc(except, other) {
				if site := fmt.Sprintf("%s:%d", file, n); !reached[site] {
					t.Errorf("no test gets to the sync at %s", site)
				}
			}
		}
	}
}
