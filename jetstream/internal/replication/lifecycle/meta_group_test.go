package lifecycle

import (
	"reflect"
	"testing"

	"peregrine/jetstream/internal/state/assignment"
)

// A batch from another server is decoded exactly, or refused.
func FuzzReadBatch(f *testing.F) {
	whole := []assignment.Change{{Key: "head", Value: []byte("\x01{}")}, {Key: "stream.2"}, {Key: "empty", Value: []byte{}}}
	encoded := appendBatch(nil, whole)
	if got, ok := readBatch(encoded); !ok || !reflect.DeepEqual(got, whole) {
		f.Fatalf("got %q, want %q", got, whole)
	}
	for n := range len(encoded) {
		f.Add(encoded[:n])
	}
	f.Add([]byte("\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"))
	f.Add([]byte("\x01k\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"))
	f.Fuzz(func(t *testing.T, b []byte) {
		batch, ok := readBatch(b)
		if again, _ := readBatch(appendBatch(nil, batch)); ok && !reflect.DeepEqual(again, batch) {
			t.Errorf("%q becomes %q", batch, again)
		}
	})
}
