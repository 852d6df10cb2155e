package config

import (
	"regexp"
	"strings"
	"testing"
)

// TestDocumentation keeps docs/configuration.md current.
func TestDocumentation(t *testing.T) {
	var b strings.Builder
	Documentation(&b)
	golden(t, "../../docs/configuration.md", b.String())
}

// A reader who follows the links from the top of the page finds each key and alias, although blocks share sections.
func TestDocumentationLeadsToEachKey(t *testing.T) {
	var page strings.Builder
	Documentation(&page)
	sections := make(map[string]string) // by anchor; "" has the keys outside all blocks
	for _, section := range strings.Split(page.String(), "\n##")[1:] {
		title, text, _ := strings.Cut(section, "\n")
		if block, isBlock := strings.CutPrefix(title, "# "); isBlock {
			sections[anchor(block)] = text
		} else {
			sections[""] += text
		}
	}
	homes := map[string]string{"": sections[""]} // the section for the keys of each block
	for _, o := range Table() {
		home := homes[anchor(strings.TrimSuffix(o.Path, o.Name()))]
		for _, name := range o.spellings() {
			if !strings.Contains(home, "`"+name+"`") {
				t.Errorf("%s: the section of its block lacks %s", o.Path, name)
			}
		}
		target := anchor(o.Path)
		row := regexp.MustCompile("(?m)^\\| `" + o.Name() + "`" + `[^|]*\| \[[^|]*\]\(#(\w+)\)`)
		if link := row.FindStringSubmatch(home); link != nil {
			target = link[1]
		}
		homes[anchor(o.Path)] = sections[target]
	}
}
