package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/tools/go/packages"
)

// All platforms share the syntax trees.
var (
	files  = token.NewFileSet()
	parsed sync.Map // by name: func() (*ast.File, error)
)

// loadShallow is packages.Load without the function bodies of files outside the working directory.
func loadShallow(config *packages.Config, patterns ...string) ([]*packages.Package, error) {
	dir, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	outside := func(name string) bool { return !strings.HasPrefix(name, dir+string(filepath.Separator)) }
	config.Fset = files
	config.ParseFile = func(_ *token.FileSet, name string, text []byte) (*ast.File, error) {
		once, _ := parsed.LoadOrStore(name, sync.OnceValues(func() (*ast.File, error) { return parse(name, text, outside(name)) }))
		return once.(func() (*ast.File, error))()
	}
	all, err := packages.Load(config, patterns...)
	if err != nil {
		return nil, err
	}
	for _, p := range all {
		if !strings.HasSuffix(p.ID, ".test") && slices.ContainsFunc(p.GoFiles, outside) { // the main package of a test lies in Go's cache
			return nil, fmt.Errorf("%s is outside of %s", p.ID, dir)
		}
	}
	// Without bodies, imports are unused. The type checker calls such errors soft.
	counts := func(e types.Error) bool { return !e.Soft || !outside(files.PositionFor(e.Pos, false).Filename) }
	for p := range packages.Postorder(all) {
		if len(p.Errors) == len(p.TypeErrors) && !slices.ContainsFunc(p.TypeErrors, counts) {
			p.Errors, p.TypeErrors, p.IllTyped = nil, nil, false
		}
	}
	return all, nil
}

func parse(name string, text []byte, dropBodies bool) (*ast.File, error) {
	file, err := parser.ParseFile(files, name, text, parser.ParseComments)
	if err != nil || !dropBodies {
		return file, err
	}
	for _, declaration := range file.Decls {
		if function, ok := declaration.(*ast.FuncDecl); ok {
			function.Body = nil
		}
	}
	return file, nil
}
