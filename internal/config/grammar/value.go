package grammar

import (
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Kind is the type of a value.
type Kind uint8

// The kinds.
const (
	String Kind = iota + 1
	Bool
	Int
	Float
	Time
	List
	Map
)

var kindNames = [...]string{
	0: "nothing", String: "string", Bool: "boolean", Int: "integer", Float: "decimal number", Time: "date", List: "list", Map: "block",
}

// String returns the name of the kind in the manual.
func (k Kind) String() string { return kindNames[k] }

// Pos is a place in a file.
type Pos struct {
	File   string
	Line   int // from 1
	Column int // bytes, from 0 on line 1 and from 1 on others
}

// String returns "file:line:column".
func (p Pos) String() string { return fmt.Sprintf("%s:%d:%d", p.File, p.Line, p.Column) }

// Value is one value of a tree. Only the field for its Kind is set.
type Value struct {
	Kind Kind
	Pos  Pos
	// Used is set if a reference stands for this value. Its key may then be a
	// variable that the writer has named.
	Used bool
	// Variable is the name of the environment variable that the value comes from.
	Variable string
	// Unit is the suffix of an integer as it was written, such as "m" or "MB". Int includes its factor.
	Unit string

	Str   string
	Bool  bool
	Int   int64
	Float float64
	Time  time.Time
	List  []*Value
	Map   *Table

	size int // number of values in it, including itself and the values of references
}

// String returns a text for messages: scalars as they are, empty lists and maps as
// brackets, other lists and maps as the name of their type.
func (v *Value) String() string {
	switch v.Kind {
	case String:
		return v.Str
	case Bool:
		return strconv.FormatBool(v.Bool)
	case Int:
		return strconv.FormatInt(v.Int, 10)
	case Float:
		return fmt.Sprint(v.Float)
	case Time:
		return v.Time.String()
	case List:
		if len(v.List) == 0 {
			return "[]"
		}
	case Map:
		if v.Map.Len() == 0 {
			return "{}"
		}
	}
	return v.Kind.String()
}

// Entry is a key of a map with its value.
type Entry struct {
	Key   string
	Value *Value
}

// Table is the content of a map. Keys are in the order of their first appearance.
type Table struct {
	entries []Entry
	index   map[string]int
	size    int // number of values in it, including the values of references
}

// Len returns the number of keys.
func (t *Table) Len() int {
	if t == nil {
		return 0
	}
	return len(t.entries)
}

// Get returns the value of key, spelled exactly so, or nil.
func (t *Table) Get(key string) *Value {
	if t == nil {
		return nil
	}
	if i, ok := t.index[key]; ok {
		return t.entries[i].Value
	}
	return nil
}

// All ranges over the keys in order.
func (t *Table) All() iter.Seq2[string, *Value] {
	return func(yield func(string, *Value) bool) {
		if t == nil {
			return
		}
		for _, e := range t.entries {
			if !yield(e.Key, e.Value) {
				return
			}
		}
	}
}

// Over returns a table with the keys of defaults that t lacks in any case of letters, followed by the keys of t.
func (t *Table) Over(defaults *Table) *Table {
	both := new(Table)
	for key, v := range defaults.All() {
		if !slices.ContainsFunc(t.entries, func(e Entry) bool { return strings.EqualFold(e.Key, key) }) {
			both.set(key, v)
		}
	}
	for key, v := range t.All() {
		both.set(key, v)
	}
	return both
}

// set gives key a value and returns the value that it replaces, or nil.
func (t *Table) set(key string, v *Value) (old *Value) {
	if i, ok := t.index[key]; ok {
		old = t.entries[i].Value
		t.size += v.size - old.size
		t.entries[i].Value = v
		return old
	}
	if t.index == nil {
		t.index = make(map[string]int)
	}
	t.index[key] = len(t.entries)
	t.entries = append(t.entries, Entry{key, v})
	t.size += v.size
	return nil
}
