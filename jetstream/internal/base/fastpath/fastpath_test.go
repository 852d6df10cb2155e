package fastpath

import (
	"reflect"
	"slices"
	"testing"

	"peregrine/jetstream/api"
)

func TestEachFieldOfAStreamDeclaresItsFastPaths(t *testing.T) {
	var declared []string
	for _, f := range fields {
		declared = append(declared, f.name)
	}
	all := reflect.VisibleFields(reflect.TypeFor[api.StreamConfig]())
	for _, f := range all {
		if !slices.Contains(declared, f.Name) {
			t.Errorf("api.StreamConfig.%s has no row in fields: say which fast paths it forbids", f.Name)
		}
	}
	if len(declared) > len(all) {
		t.Errorf("%d rows for %d fields", len(declared), len(all))
	}
}

// A row whose function reads another field would pass for a declaration.
func TestFieldForbidsWhatItDeclares(t *testing.T) {
	if got := Forbidden(new(api.StreamConfig)); got != none {
		t.Errorf("the defaults forbid %03b", got)
	}
	for _, f := range fields {
		c := new(api.StreamConfig)
		fill(reflect.ValueOf(c).Elem().FieldByName(f.name))
		if got := Forbidden(c); got != f.forbids || (f.when == nil) != (f.forbids == none) {
			t.Errorf("%s forbids %03b, and declares %03b", f.name, got, f.forbids)
		}
	}
}

// fill gives v and all values in it another value than zero.
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("x")
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	case reflect.Struct:
		for _, field := range v.Fields() {
			if field.CanSet() {
				fill(field)
			}
		}
	default:
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
}
