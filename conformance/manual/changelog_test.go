package manual

import (
	"path/filepath"
	"regexp"
	"testing"

	"peregrine/conformance/harness"
)

func TestChangelogBeginsWithTheVersionInTheLog(t *testing.T) {
	t.Parallel()
	running := harness.Start(t, harness.Peregrine).Await(`Release:  Peregrine (\d+\.\d+\.\d+)`)[1]
	newest := regexp.MustCompile(`(?m)^## (\d.+)$`).FindStringSubmatch(read(t, filepath.Join(Root(t), "CHANGELOG.md")))
	if newest == nil || newest[1] != running {
		t.Errorf("the program is version %s, and the changelog begins with %q", running, newest)
	}
}
