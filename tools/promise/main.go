package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: promise CHECKOUT LIST")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "promise:", err)
		os.Exit(1)
	}
}

func run(checkout, list string) error {
	promised, err := os.ReadFile(list)
	if err != nil {
		return err
	}
	packages, err := load(checkout)
	if err != nil {
		return err
	}
	l := listing{imports: map[string]string{}}
	for _, p := range packages {
		l.addPackage(p)
	}
	var file bytes.Buffer
	file.WriteString(header + "import (\n")
	for _, path := range slices.Sorted(maps.Keys(l.imports)) {
		fmt.Fprintf(&file, "%s %q\n", l.imports[path], path)
	}
	file.WriteString(")\n" + l.body.String())
	text, err := merge(promised, file.Bytes())
	if err = errors.Join(append(l.errs, err)...); err != nil {
		return err
	}
	return os.WriteFile(list, text, 0o644)
}

// load returns the packages of a checkout that other modules can import.
func load(checkout string) (packages []*types.Package, err error) {
	list := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Name}} {{.DepOnly}} {{.Export}}", "./...")
	list.Dir, list.Stderr = checkout, os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	exports := map[string]string{}
	var public []string
	for line := range strings.Lines(string(out)) {
		f := strings.SplitN(strings.TrimSuffix(line, "\n"), " ", 4)
		exports[f[0]] = f[3]
		if f[1] != "main" && f[2] == "false" && f[3] != "" && !isInternal(f[0]) {
			public = append(public, f[0])
		}
	}
	slices.Sort(public)
	from := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for _, path := range public {
		p, err := from.Import(path)
		if err != nil {
			return nil, err
		}
		packages = append(packages, p)
	}
	return packages, nil
}

func isInternal(path string) bool { return slices.Contains(strings.Split(path, "/"), "internal") }
