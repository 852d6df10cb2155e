package format

import (
	"bytes"
	"errors"
	"testing"
)

// References are hostile: a flipped bit is an error, and so is every cut.
func TestReferenceDamaged(t *testing.T) {
	file := File{Block: 7}
	whole := AppendReference(nil, &Message{Seq: 9, Subject: []byte("a.b"), Header: []byte("h"), Payload: make([]byte, 2000)}, file,
		Place{Off: 8192, Stored: 2044, Sum: 5}, 3)
	r, err := ReferenceOf(false, whole, 3)
	if err != nil || r.File.Block != 7 || r.Message.Seq != 9 || string(r.Message.Subject) != "a.b" || !r.Header || r.Size != 2044 {
		t.Fatalf("%+v, %v", r, err)
	}
	for i := range 8 * len(whole) {
		bad := bytes.Clone(whole)
		bad[i/8] ^= 1 << (i % 8)
		if _, err := ReferenceOf(false, bad, 3); !errors.Is(err, ErrCorrupt) {
			t.Fatalf("bit %d: %v", i, err)
		}
		if _, err := ReferenceOf(false, whole[:i/8], 3); !errors.Is(err, ErrCorrupt) {
			t.Fatalf("cut to %d: %v", i/8, err)
		}
	}
	if _, err := ReferenceOf(false, whole, 4); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("of another stream: %v", err)
	}
}
