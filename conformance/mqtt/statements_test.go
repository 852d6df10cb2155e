package mqtt

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

// sections311 has the number of statements in each section of MQTT 3.1.1, from its appendix B.
var sections311 = map[string]int{
	"1.5.3": 3, "2.2.2": 2, "2.3.1": 7, "3.1.0": 2, "3.1.2": 24, "3.1.3": 11, "3.1.4": 5, "3.2.0": 1, "3.2.2": 6,
	"3.3.1": 12, "3.3.2": 3, "3.3.4": 1, "3.3.5": 2, "3.6.1": 1, "3.8.1": 1, "3.8.3": 4, "3.8.4": 6, "3.9.3": 2,
	"3.10.1": 1, "3.10.3": 2, "3.10.4": 6, "3.12.4": 1, "3.14.1": 1, "3.14.4": 3, "4.1.0": 2, "4.3.1": 1, "4.3.2": 2, "4.3.3": 2,
	"4.4.0": 1, "4.5.0": 2, "4.6.0": 6, "4.7.1": 3, "4.7.2": 1, "4.7.3": 4, "4.8.0": 2, "6.0.0": 4, "7.0.0": 2, "7.1.1": 1, "7.1.2": 1,
}

// leftOut311 bind only clients, a server without wildcards (3.8.3-2), or a server that connects to others by MQTT (7.0.0-1).
const leftOut311 = "2.3.1-2 2.3.1-3 3.1.2-23 3.8.3-2 3.14.4-1 3.14.4-2 4.5.0-2 6.0.0-3 7.0.0-1 7.1.2-1"

// TestStatements checks that each line of the table names a script or a test that exists, and that the table has each
// statement of 3.1.1 once.
func TestStatements(t *testing.T) {
	listed := strings.Fields(leftOut311)
	var source strings.Builder
	for _, path := range harness.Value(filepath.Glob("*_test.go")) {
		source.Write(harness.Value(os.ReadFile(path)))
	}
	for line := range strings.Lines(string(harness.Value(os.ReadFile("testdata/statements.txt")))) {
		cells := strings.Split(strings.TrimSpace(line), " | ")
		if line[0] == '#' || line[0] == '\n' {
			continue
		}
		if len(cells) != 4 {
			t.Fatalf("not four cells: %s", line)
		}
		if cells[0] != "-" {
			listed = append(listed, strings.Fields(cells[0])...)
		}
		for name := range strings.SplitSeq(cells[3], "; ") {
			if !slices.ContainsFunc(scripts, func(s script) bool { return s.name == name }) &&
				!strings.Contains(source.String(), "\nfunc "+name+"(") {
				t.Errorf("%s: no script or test %q", cells[2], name)
			}
		}
	}
	for section, count := range sections311 {
		for n := 1; n <= count; n++ {
			number := fmt.Sprint(section, "-", n)
			if i := slices.Index(listed, number); i < 0 {
				t.Errorf("the table lacks %s", number)
			} else {
				listed = slices.Delete(listed, i, i+1)
			}
		}
	}
	if len(listed) > 0 {
		t.Errorf("the table has %v twice, or the standard does not have them", listed)
	}
}
