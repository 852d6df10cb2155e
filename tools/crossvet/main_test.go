package main

import (
	"go/ast"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestCheck(t *testing.T) {
	// f checks a package with one file for Windows. want is a part of the error, or empty.
	f := func(code, want string) {
		t.Helper()
		t.Chdir(t.TempDir())
		for name, text := range map[string]string{"go.mod": "module m\n\ngo 1.26.0\n", "m_windows.go": "package m\n" + code} {
			if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		err := check("windows/amd64", "", []string{"."})
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	f(`import "os"`, "errors in 1 packages")
	f(`import "syscall"; func F() { syscall.Sync() }`, "errors in 1 packages")
	// The analyser knows this wrapper of Printf only from its body.
	f(`import "net/textproto"; func F(w *textproto.Writer) { w.PrintfLine("%d", "text") }`, "wrong type string")

	const cancels = `import ("context"; "os"); func F(b bool) { _, cancel := context.WithCancel(nil); if b { cancel(); return }; `
	f(cancels+`os.Clearenv() }`, "not used on all paths")
	f(cancels+`os.Exit(1) }`, "")
}

func TestOnlyLibrariesLoseBodies(t *testing.T) {
	f := func(folder string, wantBody bool) {
		t.Helper()
		file, err := parseOnce(files, filepath.Join(folder, "p.go"), []byte("package p; func F() {}"))
		if err != nil {
			t.Fatal(err)
		}
		if got := file.Decls[0].(*ast.FuncDecl).Body != nil; got != wantBody {
			t.Errorf("%s: has a body: %v, want %v", folder, got, wantBody)
		}
	}
	for _, library := range libraryFolders() {
		f(library, false)
	}
	// A downloaded toolchain is inside the module cache.
	outermost := slices.MinFunc(libraryFolders(), func(a, b string) int { return len(a) - len(b) })
	f(outermost+"-neighbour", true)
}
