package harness

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Covered fails the test if a topic has lost cases. topics has the least number of cases by a pattern of file names, and
// the regular expression start matches the first line of a case. elsewhere lists the tests of other packages that
// complete these topics: "folder/file_test.go TestName", from the root of the repository.
func Covered(t *testing.T, start string, topics map[string]int, elsewhere []string) {
	t.Helper()
	for _, where := range elsewhere {
		file, name, _ := strings.Cut(where, " ")
		text, err := os.ReadFile(filepath.Join("..", "..", file))
		if err != nil || !strings.Contains(string(text), "func "+name+"(") {
			t.Errorf("there is no %s, %v", where, err)
		}
	}
	firstLine := regexp.MustCompile("(?m)^" + start)
	for pattern, least := range topics {
		files, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		cases := 0
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			cases += len(firstLine.FindAll(text, -1))
		}
		if cases < least {
			t.Errorf("%s has %d cases, want at least %d", pattern, cases, least)
		}
	}
}
