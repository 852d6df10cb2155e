package main

import (
	"go/ast"
	"go/build"
	"go/doc"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// A folder is a directory of the repository.
type folder struct {
	name   string              // from the root of the repository
	module string              // empty for the root module
	files  map[string][]string // the tests that each Go file declares, whatever its build constraints are
}

var testName = regexp.MustCompile(`^(Test|Fuzz)($|\P{Ll})`)

// scan returns a folder and those below it, except for the ones that the go command ignores.
func scan(name, module string) ([]folder, error) {
	entries, err := os.ReadDir(name)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(name, "go.mod")); err == nil && name != "." {
		module = name
	}
	tree := []folder{{name: name, module: module, files: map[string][]string{}}}
	for _, entry := range entries {
		child := filepath.ToSlash(filepath.Join(name, entry.Name()))
		switch {
		case ignored(entry):
		case entry.IsDir():
			below, err := scan(child, module)
			if err != nil {
				return nil, err
			}
			tree = append(tree, below...)
		case strings.HasSuffix(child, "_test.go"):
			text, err := os.ReadFile(child)
			if err != nil {
				return nil, err
			}
			tree[0].files[entry.Name()] = declaredTests(string(text))
		case strings.HasSuffix(child, ".go"):
			tree[0].files[entry.Name()] = nil
		}
	}
	return tree, nil
}

func ignored(entry fs.DirEntry) bool {
	name := entry.Name()
	return name[0] == '.' || name[0] == '_' || name == "testdata" || name == "bin" || name == "node_modules"
}

// tests returns the tests that this system compiles with the tags. builds is false if it compiles no file of the folder.
func (f folder) tests(tags []string) (tests []string, builds bool) {
	context := build.Default
	context.BuildTags = tags
	for file, declared := range f.files {
		if match, err := context.MatchFile(f.name, file); match || err != nil { // go test reports the error
			builds = true
			tests = append(tests, declared...)
		}
	}
	return tests, builds
}

// declaredTests returns the functions of a file that go test runs.
func declaredTests(text string) (names []string) {
	file, _ := parser.ParseFile(token.NewFileSet(), "", text, parser.ParseComments) // go test reports syntax errors
	for _, declaration := range file.Decls {
		f, ok := declaration.(*ast.FuncDecl)
		if ok && f.Recv == nil && testName.MatchString(f.Name.Name) && f.Name.Name != "TestMain" {
			names = append(names, f.Name.Name)
		}
	}
	for _, example := range doc.Examples(file) {
		if example.Output != "" || example.EmptyOutput {
			names = append(names, "Example"+example.Name)
		}
	}
	return names
}
