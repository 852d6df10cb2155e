package main

import (
	"go/ast"
	"go/types"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/tools/go/packages"
)

// libraryFolders returns the folders of the standard library and of downloaded modules. Without them, all files are read whole.
var libraryFolders = sync.OnceValue(func() []string {
	out, _ := exec.Command("go", "env", "GOROOT", "GOMODCACHE").Output() // packages.Load reports a broken go command
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' })
})

func inLibrary(file string) bool {
	return slices.ContainsFunc(libraryFolders(), func(folder string) bool {
		return strings.HasPrefix(file, folder+string(filepath.Separator))
	})
}

// dropBodies removes the function bodies from which the analysers learn nothing about callers. It keeps those of variadic functions,
// which may wrap Printf, and those of the packages with functions that never return, such as os.Exit.
func dropBodies(file *ast.File) {
	if slices.Contains([]string{"log", "os", "testing"}, file.Name.Name) {
		return
	}
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && !isVariadic(f) {
			f.Body = nil
		}
	}
}

func isVariadic(f *ast.FuncDecl) bool {
	return slices.ContainsFunc(f.Type.Params.List, func(p *ast.Field) bool {
		_, ok := p.Type.(*ast.Ellipsis)
		return ok
	})
}

// ignoreMissingBodies removes the errors that dropBodies causes, such as unused imports.
func ignoreMissingBodies(p *packages.Package) {
	counts := func(e types.Error) bool { return !e.Soft || !inLibrary(e.Fset.PositionFor(e.Pos, false).Filename) }
	if len(p.Errors) == len(p.TypeErrors) && !slices.ContainsFunc(p.TypeErrors, counts) {
		p.Errors, p.TypeErrors, p.IllTyped = nil, nil, false
	}
}
