package config

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
)

// tagKey is the key of the struct tags that name options.
const tagKey = "option"

// Fill copies options into a struct of another package. target points to that
// struct. The tag of a field names its option by the path in the table:
//
//	MaxPayload int32 `option:"max_payload"`
//
// Fields of options in absent blocks stay as they are. Fill panics if a tag or the
// type of a field is wrong. Call it after Complete.
func (o *Options) Fill(target any) { o.fill(target, false) }

// FillZero is like Fill, but sets only fields that are zero.
func (o *Options) FillZero(target any) { o.fill(target, true) }

func (o *Options) fill(target any, zeroOnly bool) {
	eachTagged(target, func(path string, field reflect.Value) {
		row := optionAt(path)
		if row == nil {
			panic(fmt.Sprintf("config: %T names the option %q, which does not exist", target, path))
		}
		if value, ok := row.Get(o); ok && (!zeroOnly || field.IsZero()) {
			field.Set(as(field.Type(), value))
		}
	})
}

// eachTagged calls f for each field of the struct that target points to, if the
// field's tag names an option.
func eachTagged(target any, f func(path string, field reflect.Value)) {
	v := reflect.ValueOf(target).Elem()
	for i := range v.NumField() {
		if path := v.Type().Field(i).Tag.Get(tagKey); path != "" {
			f(path, v.Field(i))
		}
	}
}

// as converts value to the type t: to another number type, or to the text of a
// value with a String method.
func as(t reflect.Type, value any) reflect.Value {
	v := reflect.ValueOf(value)
	text, hasText := value.(fmt.Stringer)
	switch {
	case v.Type().AssignableTo(t):
		return v
	case t.Kind() == reflect.String && hasText:
		return reflect.ValueOf(text.String()).Convert(t)
	case v.CanInt() || v.CanUint():
		return v.Convert(t)
	}
	panic(fmt.Sprintf("config: an option of type %T cannot be a %v", value, t))
}

// Defaults returns the options of an empty configuration.
func Defaults() *Options {
	o := New()
	if err := o.Complete(); err != nil {
		panic("config: the defaults do not go together: " + err.Error())
	}
	return o
}

// Varz returns the values of the options that /varz shows, by their names in
// /varz. Call it after Complete.
func (o *Options) Varz() map[string]any {
	all := make(map[string]any)
	for _, row := range Table() {
		if value, ok := row.Get(o); ok && row.Varz != "" && row.keys == 0 {
			if text, is := value.(WriteTimeout); is {
				value = text.String()
			}
			all[row.Varz] = value
		}
	}
	return all
}

// limit is a rule between two options: the value of one must not be above the
// other.
type limit struct {
	path, bound string
	strict      bool   // equal values are an error too
	text        string // of the error, with verbs for both values
}

// broken returns the error if value is beyond bound. Both are integers.
func (l *limit) broken(value, bound any) error {
	order := cmp.Compare(number64(value), number64(bound))
	if order < 0 || (order == 0 && !l.strict) {
		return nil
	}
	return fmt.Errorf(l.text, value, bound)
}

func number64(v any) int64 { return reflect.ValueOf(v).Convert(reflect.TypeFor[int64]()).Int() }

// CheckLimits checks the rules between options for a struct with the tags that Fill
// reads.
func CheckLimits(target any) error {
	values := make(map[string]any)
	eachTagged(target, func(path string, field reflect.Value) { values[path] = field.Interface() })
	return checkLimits(func(path string) any { return values[path] })
}

// CheckReload compares two structs with the tags that Fill reads. It returns an error for
// the first option that differs although the table says that a reload cannot change it.
// The options in except may differ.
func CheckReload(old, new any, except ...string) error {
	before := make(map[string]any)
	eachTagged(old, func(path string, field reflect.Value) { before[path] = field.Interface() })
	table := Table()
	var err error
	eachTagged(new, func(path string, field reflect.Value) {
		after := field.Interface()
		if err != nil || slices.Contains(except, path) || reflect.DeepEqual(before[path], after) || (isEmpty(before[path]) && isEmpty(after)) {
			return
		}
		i := slices.IndexFunc(table, func(row Option) bool { return row.Path == path })
		if table[i].Reload == Restart {
			err = unsupported(&table[i], before[path], after)
		}
	})
	return err
}

func checkLimits(value func(path string) any) error {
	for i := range limits {
		l := &limits[i]
		a, b := value(l.path), value(l.bound)
		if a == nil || b == nil {
			continue
		}
		if err := l.broken(a, b); err != nil {
			return err
		}
	}
	return nil
}
