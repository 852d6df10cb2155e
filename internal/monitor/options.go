package monitor

import (
	"reflect"
	"strings"
	"sync"
)

// setOptions sets the fields of a struct by their JSON names. "cluster.name" is
// the field name of the struct in the field cluster. A field that is not zero
// stays as it is.
func setOptions(body reflect.Value, values map[string]any) {
	fields, known := fieldsByType.Load(body.Type())
	if !known {
		paths := map[string][]int{}
		findFields(paths, body.Type(), "", nil)
		fields, _ = fieldsByType.LoadOrStore(body.Type(), paths)
	}
	for name, value := range values {
		if path := fields.(map[string][]int)[name]; path != nil {
			if field := body.FieldByIndex(path); field.IsZero() {
				field.Set(reflect.ValueOf(value).Convert(field.Type()))
			}
		}
	}
}

// fieldsByType keeps the results of findFields, because parsing the tags takes longer than the rest of a page.
var fieldsByType sync.Map

// findFields adds the index sequence of each exported field to paths, by its JSON name.
func findFields(paths map[string][]int, t reflect.Type, prefix string, outer []int) {
	for field := range t.Fields() {
		if !field.IsExported() {
			continue
		}
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		path := append(outer[:len(outer):len(outer)], field.Index...)
		paths[prefix+name] = path
		if field.Type.Kind() == reflect.Struct {
			findFields(paths, field.Type, prefix+name+".", path)
		}
	}
}
