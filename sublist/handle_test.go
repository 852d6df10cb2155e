package sublist

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

func coreOf[T any](c *Cache[T]) *cache { return cacheAt(&c.core) }

// The typed wrappers convert pointers between these types.
func TestTypedResultsHaveTheLayoutOfPlainOnes(t *testing.T) {
	same := func(typed, plain reflect.Type) {
		t.Helper()
		if typed.NumField() != plain.NumField() || typed.Size() != plain.Size() {
			t.Fatalf("%v and %v differ in size", typed, plain)
		}
		for i := range typed.NumField() {
			a, b := typed.Field(i), plain.Field(i)
			if a.Name != b.Name || a.Offset != b.Offset || a.Type.Kind() != b.Type.Kind() {
				t.Errorf("%v has %s %v, but %v has %s %v", typed, a.Name, a.Type, plain, b.Name, b.Type)
			}
		}
	}
	same(reflect.TypeFor[Result[sub]](), reflect.TypeFor[result]())
	same(reflect.TypeFor[Group[sub]](), reflect.TypeFor[group]())
}

func TestZeroValuesAreEmpty(t *testing.T) {
	var l List[sub]
	l.Range(func(subject, _ string, _ *sub) bool {
		t.Errorf("a zero list has %q", subject)
		return true
	})
	var c Cache[sub]
	if l.Count() != 0 || c.Known(New[sub](Options{}), []byte("a")) != nil || c.Stats() != (CacheStats{}) {
		t.Errorf("%d subscriptions, cache %+v", l.Count(), c.Stats())
	}
}

func TestImportersCompileNoCore(t *testing.T) {
	const importer = `package importer

import "peregrine/sublist"

type T struct{ N int }

var (
	List     = sublist.New[T](sublist.Options{})
	Cache    = sublist.NewCache[T](sublist.CacheOptions{})
	Siblings = Cache.Siblings(List, nil)
)
`
	file := filepath.Join(t.TempDir(), "importer.go")
	if err := os.WriteFile(file, []byte(importer), 0o600); err != nil {
		t.Fatal(err)
	}
	object, err := exec.Command("go", "list", "-export", "-f", "{{.Export}}", file).Output()
	if err != nil {
		t.Fatal(err)
	}
	symbols, err := os.ReadFile(strings.TrimSpace(string(object)))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(symbols), "sublist.(*List[") {
		t.Fatal("the importer has no method of List")
	}
	if core := regexp.MustCompile(`(sublist\.\(\*(table|lane)|atomic\.\(\*Pointer)\[[\w./]*`).Find(symbols); core != nil {
		t.Errorf("an importer compiles %s…", core)
	}
}
