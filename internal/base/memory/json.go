package memory

import (
	"errors"
	"reflect"
)

// ErrResponseTooLarge is the error of Budget.CheckJSON.
var ErrResponseTooLarge = errors.New("the response does not fit into the server's memory: request fewer entries or details")

// CheckJSON fails if a hard limit has no room for encoding and sending v, which takes several copies. v must have no cycle.
func (b *Budget) CheckJSON(v any) error {
	if b.Hard() && jsonBytes(reflect.ValueOf(v)) > max(b.Free()/10, 3<<19) {
		return ErrResponseTooLarge
	}
	return nil
}

// jsonBytes estimates the length of the encoding.
func jsonBytes(v reflect.Value) int64 {
	const scalarBytes, keyBytes, escapeBytes = 4, 16, 5
	n := int64(scalarBytes)
	switch v.Kind() {
	case reflect.String:
		for _, c := range []byte(v.String()) {
			n++
			if c < ' ' || c > '~' || c == '<' || c == '>' || c == '&' || c == '"' || c == '\\' {
				n += escapeBytes
			}
		}
	case reflect.Pointer, reflect.Interface:
		return jsonBytes(v.Elem())
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return int64(v.Len()) / 3 * 4
		}
		for i := range v.Len() {
			n += jsonBytes(v.Index(i))
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			n += jsonBytes(key) + jsonBytes(value)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Field(i); !field.IsZero() && (field.CanInterface() || v.Type().Field(i).Anonymous) {
				n += keyBytes + jsonBytes(field)
			}
		}
	}
	return n
}
