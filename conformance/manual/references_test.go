package manual

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	link        = regexp.MustCompile(`\]\(([^):]*?)(?:#([^)]*))?\)`)
	heading     = regexp.MustCompile(`(?m)^#+ (.+)$`)
	htmlAnchor  = regexp.MustCompile(`(?m)^<a id="([\w-]+)"></a>$`)
	testLink    = regexp.MustCompile("\\[`(Test\\w+)`\\]\\(([^)]+)\\)")
	notInAnchor = regexp.MustCompile(`[^\pL\pN_ -]`)
	section     = regexp.MustCompile(`(docs/\w+\.md)#([\w-]*)`)
	codePath    = regexp.MustCompile("`([\\w.-]+(?:/[\\w.-]*)+|[\\w-]+\\.go)`")
	runbookNote = regexp.MustCompile(`(?m)^ +runbook: "docs/operations\.md#([\w-]+)"$`)
)

// foreignPaths begin the paths in the manual that are not in the repository: topics, packages of others, and installed or stored files.
var foreignPaths = []string{
	"a/", "a./", "v1//", "application/",
	"crypto/", "hash/", "net/", "os/", "runtime/", "sync/", "coreos/", "github.com/", "go.etcd.io/", "helm/",
	"bin/", "lib/", "share/", "data/", "jetstream/jetstream.peregrine", "log/", "quarantine/",
}

// repositoryPaths returns all files and folders, relative to the root and with slashes.
func repositoryPaths(t *testing.T) (all []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(Root(t)), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		// Servers and builds change bin meanwhile.
		if entry.IsDir() && (path == "bin" || path == ".git" || entry.Name() == "node_modules") {
			return fs.SkipDir
		}
		all = append(all, path)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// Each path in the manual and the decisions exists. A page may leave out the first folders of a path.
func TestPathsInTheManual(t *testing.T) {
	paths, named := repositoryPaths(t), 0
	for _, page := range paths {
		if filepath.Ext(page) != ".md" || !strings.HasPrefix(page, "docs/") {
			continue
		}
		for _, match := range codePath.FindAllStringSubmatch(read(t, filepath.Join(Root(t), page)), -1) {
			if slices.ContainsFunc(foreignPaths, func(start string) bool { return strings.HasPrefix(match[1], start) }) {
				continue
			}
			named++
			end := "/" + strings.TrimSuffix(match[1], "/")
			if !slices.ContainsFunc(paths, func(path string) bool { return strings.HasSuffix("/"+path, end) }) {
				t.Errorf("%s names %s, which is neither in the repository nor in foreignPaths", page, match[1])
			}
		}
	}
	if named == 0 {
		t.Fatal("the manual names no path")
	}
}

// Each link within the repository leads to a file, and to a heading if it names one.
func TestReferences(t *testing.T) {
	root := Root(t)
	for _, path := range repositoryPaths(t) {
		if filepath.Ext(path) != ".md" {
			continue
		}
		page := filepath.Join(root, path)
		for _, match := range link.FindAllStringSubmatch(read(t, page), -1) {
			target, anchor := page, match[2]
			if match[1] != "" {
				target = filepath.Join(filepath.Dir(page), match[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: %v", page, err)
			} else if anchor != "" && !slices.Contains(anchors(read(t, target)), anchor) {
				t.Errorf("%s: %s has no heading for #%s", page, target, anchor)
			}
		}
	}
}

// Each section of the manual that a log line or a comment names exists.
func TestSectionsNamedInTheSource(t *testing.T) {
	root, named := Root(t), 0
	for _, path := range repositoryPaths(t) {
		if filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
			continue
		}
		for _, match := range section.FindAllStringSubmatch(read(t, filepath.Join(root, path)), -1) {
			named++
			if !slices.Contains(anchors(read(t, filepath.Join(root, match[1]))), match[2]) {
				t.Errorf("%s names %s, which does not exist", path, match[0])
			}
		}
	}
	if named == 0 {
		t.Fatal("the source names no section")
	}
}

func TestEachAlertNamesAnEntryOfTheRunbook(t *testing.T) {
	_, runbook, _ := strings.Cut(read(t, filepath.Join(Root(t), operations)), "\n## Runbook\n")
	alerts := strings.Split(read(t, filepath.Join(Root(t), "packaging/alerts.yml")), "- alert: ")[1:]
	if len(alerts) == 0 {
		t.Fatal("there are no alerts")
	}
	for _, alert := range alerts {
		if match := runbookNote.FindStringSubmatch(alert); match == nil || !slices.Contains(anchors(runbook), match[1]) {
			t.Errorf("this alert names no entry of the runbook: %s", alert)
		}
	}
}

func TestGuaranteesNameExistingTests(t *testing.T) {
	docs := filepath.Join(Root(t), "docs")
	links := testLink.FindAllStringSubmatch(read(t, filepath.Join(docs, "guarantees.md")), -1)
	if len(links) == 0 {
		t.Fatal("the page names no tests")
	}
	for _, match := range links {
		name, dir := match[1], match[2]
		files, err := filepath.Glob(filepath.Join(docs, dir, "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		declares := func(file string) bool { return strings.Contains(read(t, file), "\nfunc "+name+"(") }
		if !slices.ContainsFunc(files, declares) {
			t.Errorf("docs/guarantees.md names %s, which is not in %s", name, dir)
		}
	}
}

// anchors returns the link targets of a page: its headings, and the HTML anchors that log messages name.
func anchors(page string) (all []string) {
	for _, match := range htmlAnchor.FindAllStringSubmatch(page, -1) {
		all = append(all, match[1])
	}
	for _, match := range heading.FindAllStringSubmatch(page, -1) {
		all = append(all, strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(match[1]), ""), " ", "-"))
	}
	return all
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
