package manual

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestIndexListsEachDecisionWithItsTitle(t *testing.T) {
	dir := filepath.Join(Root(t), "docs/decisions")
	index := read(t, filepath.Join(dir, "README.md"))
	pages, err := filepath.Glob(filepath.Join(dir, "*.md"))
	if len(pages) < 2 {
		t.Fatalf("%s has no decisions (%v)", dir, err)
	}
	for _, page := range pages {
		name := filepath.Base(page)
		first, _, _ := strings.Cut(read(t, page), "\n")
		number, title, _ := strings.Cut(strings.TrimPrefix(first, "# "), ". ")
		line := fmt.Sprintf("\n%s. [%s](%s)", number, title, name)
		if name != "README.md" && !strings.Contains(index, line) {
			t.Errorf("the index lacks this line:%s", line)
		}
	}
}
