package config

import (
	"cmp"
	"fmt"
	"math"
	"net"
	"reflect"
	"strconv"
	"sync"
	"time"

	"peregrine/internal/config/grammar"
)

// These names of option types appear in the documentation.
const (
	kindBool     = "boolean"
	kindInt      = "integer"
	kindSize     = "size"
	kindText     = "string"
	kindPath     = "path"
	kindDuration = "duration"
	kindSeconds  = "duration or seconds"
	kindAddress  = "port or host:port"
	kindTexts    = "string or list of strings"
	kindSubjects = "subjects or block"
	kindBlock    = "block"
	kindBlocks   = "list of blocks"
)

// An accessor finds an option in the struct of its block.
type accessor struct {
	at    func(into any) any // returns a pointer to the option
	field string             // the name of the option's field, or "" if the struct does not hold it directly
}

func accessorOf[T, F any](at func(T) *F) accessor {
	untyped := func(into any) any { return at(into.(T)) }
	return accessor{untyped, fieldName(reflect.TypeFor[T](), untyped)}
}

// emptyStructs has a pointer to an empty struct for each pointer type. One struct for each option would slow every start.
var emptyStructs sync.Map

// fieldName returns the name of the field that at finds in a struct, or "". pointer is the type of the argument of at.
func fieldName(pointer reflect.Type, at func(any) any) string {
	empty, known := emptyStructs.Load(pointer)
	if !known {
		empty, _ = emptyStructs.LoadOrStore(pointer, reflect.New(pointer.Elem()).Interface())
	}
	found := reflect.ValueOf(at(empty)).Elem()
	fields := reflect.ValueOf(empty).Elem()
	if fields.Kind() != reflect.Struct || !found.IsValid() {
		return ""
	}
	for i := range fields.NumField() {
		if field := fields.Field(i); field.UnsafeAddr() == found.UnsafeAddr() && field.Type() == found.Type() && field.CanSet() {
			return fields.Type().Field(i).Name
		}
	}
	return ""
}

func (p accessor) value(into any) reflect.Value { return reflect.ValueOf(p.at(into)).Elem() }

func (p accessor) get(into any) any { return p.value(into).Interface() }

// boolean makes an option that is on or off.
func boolean[T any](name string, at func(T) *bool, s Spec) entry[T] {
	return entry[T]{booleanField(name, accessorOf(at), &s)}
}

func booleanField(name string, p accessor, s *Spec) *field {
	if s.Default == "" && s.Unset == "" {
		s.Default = "false"
	}
	return &field{Spec: ranged(p.named(*s), "true or false"), name: name, kind: kindBool,
		read: func(r *reader, k key, into any) {
			if b, ok := r.boolean(k.Value); ok {
				*p.at(into).(*bool) = b
			}
		},
		get: p.get,
		set: func(into any, text string) error {
			b, err := strconv.ParseBool(text)
			*p.at(into).(*bool) = b
			return err
		},
	}
}

type number interface {
	~int | ~int32 | ~int64 | ~uint8 | ~uint16 | ~uint64
}

// integer makes an option for an integer. A value that does not fit into the
// field becomes the nearest one that does.
func integer[T any, N number](name string, at func(T) *N, s Spec) entry[T] {
	return entry[T]{integerField[N](name, accessorOf(at), &s)}
}

func integerField[N number](name string, p accessor, s *Spec) *field {
	return &field{Spec: ranged(p.named(*s), "any integer"), name: name, kind: kindInt,
		read: func(r *reader, k key, into any) {
			if n, ok := r.integer(k.Value); ok {
				*p.at(into).(*N) = fit[N](n)
			}
		},
		get: p.get,
		set: func(into any, text string) error {
			n, err := strconv.ParseInt(text, 0, 64)
			*p.at(into).(*N) = fit[N](n)
			return err
		},
	}
}

// size makes an option for a number of bytes.
func size[T any, N number](name string, at func(T) *N, s Spec) entry[T] {
	e := integer(name, at, ranged(s, "bytes, with suffixes such as k, MB or GiB"))
	e.kind = kindSize
	return e
}

// fit converts n to an N. If n is out of range, the result is the nearest N.
func fit[N number](n int64) N {
	var lowest, highest int64 = math.MinInt64, math.MaxInt64
	switch any(N(0)).(type) {
	case int:
		lowest, highest = math.MinInt, math.MaxInt
	case int32:
		lowest, highest = math.MinInt32, math.MaxInt32
	case uint8:
		lowest, highest = 0, math.MaxUint8
	case uint16:
		lowest, highest = 0, math.MaxUint16
	case uint64:
		lowest = 0
	}
	return N(min(max(n, lowest), highest))
}

// text makes an option for any string.
func text[T any](name string, at func(T) *string, s Spec) entry[T] {
	return entry[T]{textField(name, accessorOf(at), &s)}
}

func textField(name string, p accessor, s *Spec) *field {
	return &field{Spec: ranged(p.named(*s), "any string"), name: name, kind: kindText,
		read: func(r *reader, k key, into any) {
			if str, ok := r.str(k.Value); ok {
				*p.at(into).(*string) = str
			}
		},
		get: p.get,
		set: func(into any, text string) error {
			*p.at(into).(*string) = text
			return nil
		},
	}
}

// filePath makes an option for the path of a file or folder.
func filePath[T any](name string, at func(T) *string, s Spec) entry[T] {
	e := text(name, at, ranged(s, "a path, relative to the working directory"))
	e.kind = kindPath
	return e
}

// duration makes an option for a duration. It also accepts whole seconds, with
// a warning. called is its name in messages.
func duration[T any](name, called string, at func(T) *time.Duration, s Spec) entry[T] {
	return entry[T]{durationField(name, cmp.Or(called, name), accessorOf(at), &s)}
}

func durationField(name, called string, p accessor, s *Spec) *field {
	return &field{Spec: ranged(p.named(*s), `a string such as "10s" or "2m"; an integer is seconds, with a warning`),
		name: name, kind: kindDuration,
		read: func(r *reader, k key, into any) {
			if d, ok := r.duration(k.Value, called); ok {
				*p.at(into).(*time.Duration) = d
			}
		},
		get: p.get,
	}
}

// withTimeUnit returns v as the value of an option for a length of time. The grammar takes the suffix of an integer as a factor, so
// it reads 5m as five million. Here it means five minutes, and all other suffixes are errors.
func (r *reader) withTimeUnit(v *grammar.Value) (_ *grammar.Value, ok bool) {
	switch v.Unit {
	case "":
		return v, true
	case "m":
		return &grammar.Value{Kind: grammar.String, Pos: v.Pos, Str: strconv.FormatInt(v.Int/1e6, 10) + "m"}, true
	}
	r.errorf(v, "%s: %s is not a unit of time: use ms, s, m or h", r.key, v.Unit)
	return nil, false
}

// duration reads a duration for the field of the given name.
func (r *reader) duration(v *grammar.Value, field string) (time.Duration, bool) {
	if v.Kind == grammar.String {
		d, err := time.ParseDuration(v.Str)
		if err != nil {
			r.errorf(v, "error parsing %s: %v", field, err)
			return 0, false
		}
		return d, true
	}
	r.misuse(v, field, field+" should be converted to a duration")
	n, ok := r.integer(v)
	return seconds(float64(n)), ok
}

// seconds returns n seconds, or the longest duration if n is larger.
func seconds(n float64) time.Duration {
	const limit = float64(math.MaxInt64 / int64(time.Second))
	return time.Duration(min(max(n, -limit), limit) * float64(time.Second))
}

// custom makes an option with its own function for reading values.
func custom[T any](name, kind string, read func(*reader, key, T), get func(T) any, s Spec) entry[T] {
	e := &field{Spec: ranged(s, ""), name: name, kind: kind, read: func(r *reader, k key, into any) { read(r, k, into.(T)) }}
	if get != nil {
		e.get = func(into any) any { return get(into.(T)) }
	}
	return entry[T]{e}
}

// nested makes an option for a block. wrong is the message for other types,
// with a verb for the type.
func nested[T, B any](name, wrong string, at func(T) *B, b *block[B], s Spec) entry[T] {
	return entry[T]{nestedField(name, wrong, accessorOf(at), b.keys(), &s)}
}

func nestedField(name, wrong string, p accessor, b *keyTable, s *Spec) *field {
	inner := func(into any) any {
		if into == nil || p.value(into).IsNil() {
			return nil
		}
		return p.get(into)
	}
	return &field{Spec: ranged(p.named(*s), "see the keys below"), name: name, kind: kindBlock,
		read: func(r *reader, k key, into any) {
			if k.Kind != grammar.Map {
				r.errorf(k.Value, wrong, k.Kind)
				return
			}
			if inner(into) == nil {
				p.value(into).Set(reflect.New(b.owner))
			}
			b.read(r, k.Map, k.path, inner(into))
		},
		get: inner,
		rows: func(all []Option, path string, find func(*Options) any) []Option {
			if find == nil {
				return b.rows(all, path+".", nil)
			}
			return b.rows(all, path+".", func(o *Options) any { return inner(find(o)) })
		},
		down: func(r *reader, path string, into any) {
			if v := inner(into); v != nil {
				b.complete(r, path, v)
			}
		},
	}
}

// listed returns e as an option for a list of blocks. Each block has the keys
// of b.
func listed[T, B any](e entry[T], b *block[B], items func(T) []B) entry[T] {
	e.list(b.keys(), func(into any) any { return items(into.(T)) })
	return e
}

// list makes e a list of blocks. items returns a slice of pointers to their structs.
func (e *field) list(b *keyTable, items func(into any) any) {
	e.kind = kindBlocks
	e.rows = func(all []Option, path string, _ func(*Options) any) []Option { return b.rows(all, path+"[].", nil) }
	e.down = func(r *reader, _ string, into any) {
		all := reflect.ValueOf(items(into))
		for i := range all.Len() {
			b.complete(r, "", all.Index(i).Interface())
		}
	}
}

// inside adds the keys of b to the documentation of e. e reads those keys with
// its own function.
func inside[T, B any](e entry[T], b *block[B]) entry[T] {
	e.document(b.keys())
	return e
}

func (e *field) document(b *keyTable) {
	e.Range = cmp.Or(e.Range, "see the keys below")
	e.rows = func(all []Option, path string, _ func(*Options) any) []Option { return b.rows(all, path+".", nil) }
}

// then adds a step to e and returns e: f runs after each reading of a value.
func then[T any](e entry[T], f func(*reader, key, T)) entry[T] {
	read := e.read
	e.read = func(r *reader, k key, into any) {
		read(r, k, into)
		f(r, k, into.(T))
	}
	return e
}

// refusing adds a check to e and returns e: a value for which refuse returns
// true is ignored. refuse reports the error.
func refusing[T any](e entry[T], refuse func(*reader, key) bool) entry[T] {
	read := e.read
	e.read = func(r *reader, k key, into any) {
		if !refuse(r, k) {
			read(r, k, into)
		}
	}
	return e
}

// used is place.named for the option that at returns.
func used[T, F any](s Spec, at func(T) *F) Spec { return accessorOf(at).named(s) }

// named sets s.Use to the name of the option's field in its struct, unless s has one already.
func (p accessor) named(s Spec) Spec {
	s.Use = cmp.Or(s.Use, p.field)
	return s
}

func ranged(s Spec, standard string) Spec {
	s.Range = cmp.Or(s.Range, standard)
	return s
}

// address makes an option that sets a host and a port.
func address[T any](name string, host func(T) *string, port func(T) *int, s Spec) entry[T] {
	s = used(s, port)
	return custom(name, kindAddress, func(r *reader, k key, into T) {
		h, p, err := parseAddress(k.Value)
		if err != nil {
			r.errorf(k.Value, "%v", err)
			return
		}
		*host(into), *port(into) = h, p
	}, nil, ranged(unset(s, "`host` and `port`"), "a port, -1 for any, or a quoted host:port"))
}

func unset(s Spec, words string) Spec {
	if s.Unset == "" && s.Default == "" && s.Standard == "" {
		s.Unset = words
	}
	return s
}

func parseAddress(v *grammar.Value) (host string, port int, err error) {
	switch v.Kind {
	case grammar.Int:
		return "", fit[int](v.Int), nil
	case grammar.String:
		host, text, err := net.SplitHostPort(v.Str)
		if err != nil {
			return "", 0, fmt.Errorf("could not parse address string %q", v.Str)
		}
		port, err := strconv.Atoi(text)
		if err != nil {
			return "", 0, fmt.Errorf("could not parse port %q", text)
		}
		return host, port, nil
	}
	return "", 0, fmt.Errorf("expected port or host:port, got %s", v.Kind)
}

// texts reads a string or a list of strings for the field of the given name.
// The second result is false if the value is neither. Items of other types are
// reported and left out.
func (r *reader) texts(v *grammar.Value, field string) ([]string, bool) {
	switch v.Kind {
	case grammar.String:
		return []string{v.Str}, true
	case grammar.List:
		all := make([]string, 0, len(v.List))
		for _, e := range v.List {
			if e.Kind != grammar.String {
				r.errorf(e, "error parsing %s: unsupported type in array %s", field, e.Kind)
				continue
			}
			all = append(all, e.Str)
		}
		return all, true
	}
	r.errorf(v, "error parsing %s: unsupported type %s", field, v.Kind)
	return nil, false
}

// texts makes an option for one or more strings. called is its name in messages.
func texts[T any](name, called string, at func(T) *[]string, s Spec) entry[T] {
	return custom(name, kindTexts, func(r *reader, k key, into T) {
		if all, ok := r.texts(k.Value, called); ok {
			*at(into) = all
		}
	}, func(t T) any { return *at(t) }, ranged(used(s, at), "any strings"))
}

// timeout reads a duration, or a number of seconds that may have a fraction.
// Messages begin with complaint.
func (r *reader) timeout(v *grammar.Value, complaint string) (time.Duration, bool) {
	switch v.Kind {
	case grammar.Int:
		return seconds(float64(v.Int)), true
	case grammar.Float:
		return seconds(v.Float), true
	case grammar.String:
		d, err := time.ParseDuration(v.Str)
		if err != nil {
			r.errorf(v, "%s %s", complaint, err)
			return 0, false
		}
		return d, true
	}
	r.errorf(v, "%s wrong type", complaint)
	return 0, false
}
