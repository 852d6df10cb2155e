package main

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/checker"
	"golang.org/x/tools/go/analysis/suite/vet"
	"golang.org/x/tools/go/packages"
)

// analysers are those of go vet. The library has one more than the Go of go.mod.
var analysers = slices.DeleteFunc(slices.Clone(vet.Suite), func(a *analysis.Analyzer) bool { return a.Name == "scannererr" })

func main() {
	platforms := flag.String("platforms", "", "pairs such as windows/amd64, separated by blanks")
	tags := flag.String("tags", "", "build tags, separated by commas")
	flag.Parse()
	if *platforms == "" || flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "usage: crossvet -platforms LIST [-tags LIST] PACKAGE...")
		os.Exit(2)
	}
	status := 0
	for platform := range strings.FieldsSeq(*platforms) {
		fmt.Println("vet for", platform, *tags, flag.Args())
		if err := check(platform, *tags, flag.Args()); err != nil {
			fmt.Fprintf(os.Stderr, "crossvet: %s: %v\n", platform, err)
			status = 1
		}
	}
	os.Exit(status)
}

func check(platform, tags string, patterns []string) error {
	system, arch, _ := strings.Cut(platform, "/")
	all, err := packages.Load(&packages.Config{
		Mode: packages.LoadAllSyntax | packages.NeedModule, Tests: true, Fset: files, ParseFile: parseOnce,
		Env:        append(os.Environ(), "GOOS="+system, "GOARCH="+arch, "CGO_ENABLED=0"),
		BuildFlags: []string{"-tags=" + tags},
	}, patterns...)
	if err != nil {
		return err
	}
	packages.Visit(all, nil, ignoreMissingBodies)
	if n := packages.PrintErrors(all); n > 0 || len(all) == 0 {
		return fmt.Errorf("%d errors in %d packages", n, len(all))
	}
	graph, err := checker.Analyze(analysers, slices.DeleteFunc(all, seenBefore), nil)
	if err != nil {
		return err
	}
	for _, action := range graph.Roots {
		if action.Err != nil || len(action.Diagnostics) > 0 {
			return fmt.Errorf("vet has findings%s", findings(graph))
		}
	}
	return nil
}

// seen has the packages that the analysers have got, by their files and the size of an int.
var seen = map[string]bool{}

// seenBefore reports whether an earlier platform had the same files in a package, and the same size of an int.
func seenBefore(p *packages.Package) bool {
	key := fmt.Sprint(p.ID, p.GoFiles, p.OtherFiles, p.TypesSizes.Sizeof(types.Typ[types.Int]))
	before := seen[key]
	seen[key] = true
	return before
}

func findings(graph *checker.Graph) string {
	text := new(strings.Builder)
	_ = graph.PrintText(text, -1) // a Builder never fails
	return "\n" + text.String()
}

var (
	files  = token.NewFileSet()
	parsed sync.Map // by name: func() (*ast.File, error)
)

func parseOnce(files *token.FileSet, name string, text []byte) (*ast.File, error) {
	parse, _ := parsed.LoadOrStore(name, sync.OnceValues(func() (*ast.File, error) {
		file, err := parser.ParseFile(files, name, text, parser.ParseComments)
		if err == nil && inLibrary(name) {
			dropBodies(file)
		}
		return file, err
	}))
	return parse.(func() (*ast.File, error))()
}
