package notes

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"strconv"
	"testing"
)

// released has the kinds that logs and older servers know. A row never changes.
var released = map[string]struct {
	kind Kind
	size int
}{"StandBy": {1, 25}, "Taken": {2, 1}, "Cancel": {3, 1}, "NoCopies": {16, 17}, "Idempotent": {32, 26}, "Refused": {33, 23}}

// declared returns the constants of notes.go.
func declared(t *testing.T) map[string]Kind {
	file, err := parser.ParseFile(token.NewFileSet(), "notes.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	kinds := map[string]Kind{}
	for _, d := range file.Decls {
		if block, ok := d.(*ast.GenDecl); ok && block.Tok == token.CONST {
			for _, spec := range block.Specs {
				v := spec.(*ast.ValueSpec)
				n, err := strconv.ParseUint(v.Values[0].(*ast.BasicLit).Value, 0, 8)
				if err != nil {
					t.Fatal(err)
				}
				kinds[v.Names[0].Name] = Kind(n)
			}
		}
	}
	return kinds
}

func TestKindsDoNotClash(t *testing.T) {
	names := map[Kind]string{}
	for name, kind := range declared(t) {
		if other, ok := names[kind]; ok {
			t.Errorf("%s and %s have the number %d", name, other, kind)
		}
		names[kind] = name
	}
	maps.DeleteFunc(names, func(k Kind, _ string) bool { return k == Unknown })
	for kind, size := range sizes {
		if name := names[Kind(kind)]; (name == "") != (size == 0) {
			t.Errorf("the number %d has the name %q and the size %d", kind, name, size)
		}
	}
}

func TestReleasedKindsKeepTheirNumbersAndSizes(t *testing.T) {
	kinds := declared(t)
	for name, want := range released {
		if kinds[name] != want.kind {
			t.Errorf("%s is %d, and was %d", name, kinds[name], want.kind)
		}
		note := append(want.kind.Append(nil), make([]byte, want.size+3)...)
		for n := range len(note) {
			kind, body := Cut(note[:n])
			if (n < want.size && kind != Unknown) || (n >= want.size && (kind != want.kind || len(body) != n-1)) {
				t.Errorf("%s with %d bytes: kind %d with %d more bytes", name, n, kind, len(body))
			}
		}
	}
	if kind, _ := Cut([]byte{255, 0}); kind != Unknown {
		t.Errorf("a note of a later release has the kind %d", kind)
	}
}
