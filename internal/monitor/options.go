package monitor

import (
	"reflect"
	"strings"
)

// setOptions sets the fields of a struct by their JSON names. "cluster.name" is
// the field name of the struct in the field cluster. A field that is not zero
// stays as it is.
func setOptions(body reflect.Value, values map[string]any) { setFields(body, "", values) }

func setFields(body reflect.Value, prefix string, values map[string]any) {
	for i := range body.NumField() {
		name, _, _ := strings.Cut(body.Type().Field(i).Tag.Get("json"), ",")
		field := body.Field(i)
		value, given := values[prefix+name]
		switch {
		case given && field.IsZero():
			field.Set(reflect.ValueOf(value).Convert(field.Type()))
		case field.Kind() == reflect.Struct && field.CanSet():
			setFields(field, prefix+name+".", values)
		}
	}
}
