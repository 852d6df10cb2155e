package manual

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Page is a page of the manual and a folder in which its commands run. One goroutine uses it.
type Page struct {
	// Dir is the working directory of the commands. It is outside the repository.
	Dir string

	t            *testing.T
	path         string
	pieces       []*piece
	ports        map[int]int // free ports by the ports of the page
	replacements [][2]string
	prelude      string // shell commands that precede each command
}

// Root returns the folder of the repository.
func Root(t *testing.T) string {
	t.Helper()
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "layout_test.go")); err == nil {
			return dir
		}
	}
	t.Fatalf("the working directory is not in the repository (%v)", err)
	return ""
}

// Open reads a page. path is relative to the repository. If there are headings, only those sections count, without
// their subsections.
func Open(t *testing.T, path string, headings ...string) *Page {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(Root(t), path))
	if err != nil {
		t.Fatal(err)
	}
	for _, heading := range headings {
		if !strings.Contains(string(text), "# "+heading+"\n") {
			t.Fatalf("%s has no heading %q", path, heading)
		}
	}
	p := &Page{Dir: t.TempDir(), t: t, path: path, pieces: parse(string(text), headings), ports: map[int]int{}}
	for _, piece := range p.pieces {
		p.findPorts(piece.text)
	}
	p.prepareShell()
	return p
}

// Replace substitutes a text in all later commands and files. The new text is used as it is. Replace is for names of hosts
// and for absolute paths. The test fails if the page does not contain the text.
func (p *Page) Replace(text, by string) {
	p.t.Helper()
	if !slices.ContainsFunc(p.pieces, func(c *piece) bool { return strings.Contains(c.text, text) }) {
		p.t.Fatalf("%s has no %q in its code", p.path, text)
	}
	p.replacements = append(p.replacements, [2]string{text, by})
}

// Save writes the next file with each of the names to Dir.
func (p *Page) Save(names ...string) {
	p.t.Helper()
	for _, name := range names {
		file := p.take("file "+name, func(c *piece) bool { return c.file == name })
		p.Write(name, file.text)
	}
}

// Write writes a file of the test to Dir, with the same replacements as a file of the page.
func (p *Page) Write(name, text string) {
	p.t.Helper()
	path := filepath.Join(p.Dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		p.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(p.adapt(text)), 0o644); err != nil {
		p.t.Fatal(err)
	}
}

// Block returns the next block that contains text, without replacements, and counts all its lines as used. It is for
// parts of a configuration, for sample output and for programs.
func (p *Page) Block(text string) string {
	p.t.Helper()
	found := p.take("block with "+text, func(c *piece) bool { return strings.Contains(c.text, text) })
	var all strings.Builder
	for _, c := range p.pieces {
		if c.block == found.block {
			c.used = true
			all.WriteString(c.text + "\n")
		}
	}
	return all.String()
}

// Skip counts the next command that contains text as used, and logs why the test cannot run it.
func (p *Page) Skip(text, reason string) {
	p.t.Helper()
	c := p.command(text)
	p.t.Logf("WEAKENED: a command is not run, because %s\n%s:%d: %s", reason, p.path, c.line, c.text)
}

// Done fails the test if a command or a file of the page has not been used.
func (p *Page) Done() {
	p.t.Helper()
	for _, c := range p.pieces {
		if !c.used {
			p.t.Errorf("%s:%d: the test does not use %q", p.path, c.line, c.text)
		}
	}
}

func (p *Page) command(text string) *piece {
	p.t.Helper()
	return p.take("command with "+text, func(c *piece) bool { return c.file == "" && strings.Contains(c.text, text) })
}

// take returns the first unused piece that matches, and marks it as used.
func (p *Page) take(what string, matches func(*piece) bool) *piece {
	p.t.Helper()
	for _, c := range p.pieces {
		if !c.used && matches(c) {
			c.used = true
			return c
		}
	}
	p.t.Fatalf("%s has no further %s", p.path, what)
	return nil
}

// adapt applies all replacements to text.
func (p *Page) adapt(text string) string {
	text = p.withFreePorts(text)
	for _, r := range p.replacements {
		text = strings.ReplaceAll(text, p.withFreePorts(r[0]), r[1])
	}
	return text
}
