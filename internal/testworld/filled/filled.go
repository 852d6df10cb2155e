package filled

import (
	"fmt"
	"reflect"
)

// Struct returns a struct in which only the named fields are zero. Each slice has two elements. Numbers and strings ascend
// in the order of the fields, and strings are not valid UTF-8. Struct panics for a field that it cannot set.
func Struct[T any](except ...string) (value T) {
	v := reflect.ValueOf(&value).Elem()
	fill(v, new(0))
	for _, name := range except {
		v.FieldByName(name).SetZero()
	}
	return value
}

func fill(v reflect.Value, count *int) {
	*count++
	switch kind := v.Kind(); {
	case v.CanInt():
		v.SetInt(int64(*count))
	case v.CanUint():
		v.SetUint(uint64(*count))
	case kind == reflect.Bool:
		v.SetBool(true)
	case kind == reflect.String:
		v.SetString(fmt.Sprintf("\xfe%04d", *count))
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fill(v.Index(0), count)
		fill(v.Index(1), count)
	case kind == reflect.Struct:
		for _, field := range v.Fields() {
			fill(field, count)
		}
	default:
		panic(fmt.Sprintf("filled: no value for the type %s", v.Type()))
	}
}
