package config

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"
	"sync"

	"peregrine/internal/config/grammar"
)

// Reload says what a reload does with a changed option.
type Reload uint8

// The reload rules.
const (
	// Restart options cannot change in a reload; the reload is refused.
	Restart Reload = iota
	// Live options take effect at once.
	Live
	// Partly options can change in some ways; Spec.ReloadNote describes them.
	Partly
)

// Taker is the part of the program that applies a changed option.
type Taker uint8

// These are the takers.
const (
	ByServer  Taker = iota // server.Reload, which receives all options at once
	ByLog                  // the log, which is opened again
	ByProgram              // a function in cmd/peregrine, see takers there
)

func (r Reload) String() string { return [...]string{"no", "yes", "partly"}[r] }

// Spec has the properties of an option besides its name and type.
type Spec struct {
	Aliases []string
	// Default is the value of an option that is not set, written as in a file. It
	// also replaces a zero value, unless ZeroCounts is set.
	Default    string
	ZeroCounts bool
	// Standard is the value in force while the option is not set. Unlike Default,
	// it does not replace the zero value in Options, because nats-server shows
	// such an option as 0 or not at all. See JetStream.InForce.
	Standard string
	Unset    string // in words: the behaviour if the option is not set, for options without Default
	Range    string // in words: the accepted values; "": all values of the type

	Reload     Reload
	ReloadNote string
	Taken      Taker  // applies a change of a live option
	Log        string // log line for a change, with a verb for the new value

	Flag CommandFlag // the command line flag, if there is one
	Varz string      // the field of /varz with the option's value
	// Use names the field or method through which the program reads the option: a
	// field of the block's type, or "Type.Field" for another type.
	Use     string
	Part    Part   // the part of the server to which the option belongs; "": the core
	Ignored string // reason why the option has no effect
	Aside   bool   // the option only tunes others, so it does not need Part by itself
	Secret  bool   // the value is never shown
	Doc     string
}

// Option is a row of the table.
type Option struct {
	Path  string // keys from the top, joined by dots; "[]" stands for any item of a list
	Type  string // in words
	*Spec        // shared with the field

	owner string // type of the struct that holds the option
	get   func(*Options) any
	set   func(*Options, string) error
	keys  int // number of options inside, on all levels
}

// Name is the last key of the path.
func (o *Option) Name() string { return o.Path[strings.LastIndexByte(o.Path, '.')+1:] }

// Get returns the option's value in opts. ok is false for an option inside a list, for one
// without a single value, and for one of an absent block.
func (o *Option) Get(opts *Options) (value any, ok bool) {
	if o.get == nil {
		return nil, false
	}
	value = o.get(opts)
	return value, value != nil
}

// field is an option in a block. The argument into of its functions points to the struct that holds the block's options.
type field struct {
	Spec
	name string
	kind string
	read func(r *reader, k key, into any)
	get  func(into any) any                                              // nil if the option has no single value
	set  func(into any, text string) error                               // sets the option from the text of a flag; nil without a flag
	rows func(all []Option, path string, at func(*Options) any) []Option // appends the options inside
	// down sets the defaults of the options inside.
	down func(r *reader, path string, into any)
}

// entry is a field of a block. T is the pointer to the block's struct, and keeps a table from mixing blocks. Go compiles generic
// code once for all pointer types, but once for each type of struct.
type entry[T any] struct{ *field }

// key is a key with its value.
type key struct {
	name string // as written in the file
	path string // path in the table; "" inside a list
	*grammar.Value
}

// block is the table of the keys of a map, whose options are in the struct that a T points to.
type block[T any] struct {
	entries []entry[T]
	// unknown is the message for a key that is not in the table.
	unknown string
	// strict refuses unknown keys even if a reference in the file uses them.
	strict bool

	plain keyTable
}

// keys returns the block without its type.
func (b *block[T]) keys() *keyTable {
	b.plain.once.Do(func() {
		b.plain.owner, b.plain.unknown, b.plain.strict = reflect.TypeFor[T]().Elem(), b.unknown, b.strict
		for _, e := range b.entries {
			b.plain.add(e.field)
		}
	})
	return &b.plain
}

// read reads the keys of t into a struct; see keyTable.read.
func (b *block[T]) read(r *reader, t *grammar.Table, path string, into T) {
	b.keys().read(r, t, path, into)
}

// keyTable is a block without its type.
type keyTable struct {
	once    sync.Once // fills the rest
	owner   reflect.Type
	fields  []*field
	index   map[string]*field // by name and alias
	unknown string
	strict  bool
}

func (b *keyTable) add(e *field) {
	if b.index == nil {
		b.index = make(map[string]*field)
	}
	b.fields = append(b.fields, e)
	b.index[e.name] = e
	for _, alias := range e.Aliases {
		b.index[alias] = e
	}
}

// find returns the field of a key. Case does not matter.
func (b *keyTable) find(name string) *field { return b.index[strings.ToLower(name)] }

// removedKeys says by path why a key of an earlier release does not exist any more.
var removedKeys = map[string]string{
	"peregrine.mqtt_will_on_takeover": "a takeover now always publishes the will",
}

// read reads the keys of t into v. path is the path of t in the table, or ""
// inside a list.
func (b *keyTable) read(r *reader, t *grammar.Table, path string, into any) {
	for name, v := range t.All() {
		e := b.find(name)
		if e == nil {
			if v.Used && !b.strict {
				continue
			}
			if reason := removedKeys[join(path, strings.ToLower(name))]; reason != "" {
				r.errorf(v, "%q was removed, because %s; delete the key", name, reason)
				continue
			}
			format := cmp.Or(b.unknown, "unknown field %q")
			r.errorf(v, format, name)
			continue
		}
		k := key{name: name, Value: v}
		if path != "" {
			k.path = join(path, e.name)
			if earlier, twice := r.where[k.path]; twice {
				r.opts.advise(v.Pos, fmt.Sprintf("%q is the same option as the key at %s: it is set twice", name, earlier))
			}
			r.where[k.path] = v.Pos
		}
		e.readKey(r, k, into)
	}
}

// readKey reads a key of the file.
func (e *field) readKey(r *reader, k key, into any) {
	outer := r.key
	r.key = k.name
	ok := true
	if strings.Contains(e.kind, kindDuration) {
		k.Value, ok = r.withTimeUnit(k.Value)
	}
	if ok {
		e.read(r, k, into)
	}
	r.key = outer
}

// join appends a key to a path. The path "." stands for the top.
func join(path, name string) string {
	if path == "." {
		return name
	}
	return path + "." + name
}

// complete sets the defaults of options that are not set.
func (b *keyTable) complete(r *reader, path string, into any) {
	for _, e := range b.fields {
		// A switch is off anyway, and setting it could change other switches.
		if e.Default != "" && e.Default != "false" && e.get != nil && b.isUnset(r, e, path, into) {
			e.read(r, key{name: e.name, Value: literal(e.Default)}, into)
		}
		if e.down != nil {
			at := ""
			if path != "" {
				at = join(path, e.name)
			}
			e.down(r, at, into)
		}
	}
}

// standards sets options that are zero to their Standard.
func (b *keyTable) standards(r *reader, into any) {
	for _, e := range b.fields {
		if e.Standard != "" && reflect.ValueOf(e.get(into)).IsZero() {
			e.read(r, key{name: e.name, Value: literal(e.Standard)}, into)
		}
	}
}

func (b *keyTable) isUnset(r *reader, e *field, path string, into any) bool {
	if e.ZeroCounts && path != "" {
		_, set := r.where[join(path, e.name)]
		return !set
	}
	v := reflect.ValueOf(e.get(into))
	return !v.IsValid() || v.IsZero()
}

// literal parses the text of a default.
func literal(text string) *grammar.Value {
	t, err := grammar.Parse("v = "+text, "", grammar.Options{})
	if err != nil {
		panic(fmt.Sprintf("config: default %q: %v", text, err))
	}
	return t.Get("v")
}

// rows appends the options of the block and the options inside them. at returns
// the block's struct, or nil if the block is absent; at is nil inside lists.
func (b *keyTable) rows(all []Option, prefix string, at func(*Options) any) []Option {
	for _, e := range b.fields {
		o := Option{Path: prefix + e.name, Type: e.kind, Spec: &e.Spec, owner: b.owner.Name()}
		if at != nil && e.get != nil {
			o.get = func(opts *Options) any {
				if t := at(opts); t != nil {
					return e.get(t)
				}
				return nil
			}
		}
		if at != nil && e.set != nil {
			o.set = func(opts *Options, text string) error { return e.set(at(opts), text) }
		}
		row := len(all)
		all = append(all, o)
		if e.rows != nil {
			all = e.rows(all, o.Path, at)
		}
		all[row].keys = len(all) - row - 1
	}
	return all
}

// Table returns all options in the order of the documentation: a block first,
// then its keys. Callers must not change the options.
func Table() []Option { return table() }

// optionAt returns the row of the table with a path, or nil.
func optionAt(path string) *Option {
	rows := Table()
	for i := range rows {
		if rows[i].Path == path {
			return &rows[i]
		}
	}
	return nil
}

var table = sync.OnceValue(func() []Option {
	const room = 1024 // for all rows, so that the start leaves no garbage
	return topBlock.keys().rows(make([]Option, 0, room), "", func(o *Options) any { return o })
})
