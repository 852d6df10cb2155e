package mqtt

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestStatements checks that each line of the table names a script or a test that exists.
func TestStatements(t *testing.T) {
	var source strings.Builder
	for _, path := range must(filepath.Glob("*_test.go")) {
		source.Write(must(os.ReadFile(path)))
	}
	for line := range strings.Lines(string(must(os.ReadFile("testdata/statements.txt")))) {
		cells := strings.Split(strings.TrimSpace(line), " | ")
		if line[0] == '#' || line[0] == '\n' {
			continue
		}
		if len(cells) != 4 {
			t.Fatalf("not four cells: %s", line)
		}
		for name := range strings.SplitSeq(cells[3], "; ") {
			if !slices.ContainsFunc(scripts, func(s script) bool { return s.name == name }) && !strings.Contains(source.String(), "\nfunc "+name+"(") {
				t.Errorf("%s: no script or test %q", cells[2], name)
			}
		}
	}
}
