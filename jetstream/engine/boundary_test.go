package engine

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"
)

// TestGroupBoundary checks the rules of groupHost. Imports stay unresolved, because only the package's own names matter.
func TestGroupBoundary(t *testing.T) {
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	set := token.NewFileSet()
	var files []*ast.File
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(set, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	pkg, _ := (&types.Config{Error: func(error) {}}).Check("engine", set, files, info)
	fileOf := func(p token.Pos) string { return set.Position(p).Filename }
	isHost := func(typ types.Type) bool {
		if p, ok := typ.(*types.Pointer); ok {
			typ = p.Elem()
		}
		named, ok := typ.(*types.Named)
		if !ok || named.Obj().Pkg() != pkg {
			return false
		}
		name := named.Obj().Name()
		return name == "Shard" || name == "Engine" || name == "opening" || name == "replicator" || name == "shardHost"
	}
	crossings := 0
	for id, object := range info.Uses {
		user := fileOf(id.Pos())
		field, _ := object.(*types.Var)
		ofGroup := field != nil && field.IsField() && !field.Exported() && strings.HasPrefix(fileOf(field.Pos()), "group")
		switch {
		case strings.HasPrefix(user, "group"):
			if object.Type() != nil && isHost(object.Type()) {
				t.Errorf("%s: a group reaches its shard through %s, and not through its groupHost", set.Position(id.Pos()), id.Name)
			}
		case ofGroup && strings.HasPrefix(user, "replicator"):
			crossings++
		case ofGroup:
			t.Errorf("%s: the field %s belongs to the groups", set.Position(id.Pos()), id.Name)
		}
	}
	if crossings == 0 {
		t.Error("the check has resolved no field of a group")
	}
}
