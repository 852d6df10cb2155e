package memory

import (
	"errors"
	"reflect"
)

// ErrResponseTooLarge is the error of Budget.CheckJSON.
var ErrResponseTooLarge = errors.New("the response does not fit into the server's memory: request fewer entries or details")

// CheckJSON fails if a hard limit has no room for encoding and sending v, which takes several copies. v must have no cycle.
func (b *Budget) CheckJSON(v any) error {
	if b.Hard() && OfJSON(v) > max(b.Free()/10, 3<<19) {
		return ErrResponseTooLarge
	}
	return nil
}

// OfJSON estimates the length of the encoding of v, which must have no cycle.
func OfJSON(v any) int64 { return jsonBytes(reflect.ValueOf(v)) }

func jsonBytes(v reflect.Value) int64 {
	const scalarBytes, keyBytes = 4, 16
	n := int64(scalarBytes)
	switch v.Kind() {
	case reflect.String:
		n += OfJSONString(v.String())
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

// OfJSONString estimates the length of s with its escapes.
func OfJSONString(s string) (n int64) {
	const escapeBytes = 5
	for _, c := range []byte(s) {
		n++
		if c < ' ' || c > '~' || c == '<' || c == '>' || c == '&' || c == '"' || c == '\\' {
			n += escapeBytes
		}
	}
	return n
}
