package sublist

import (
	"bytes"
	"testing"
)

// Each byte of a subject counts for the digest and for the comparison with a line, at every length.
func TestCacheTellsLongSubjectsApart(t *testing.T) {
	l, c := New[sub](Options{}), NewCache[sub](CacheOptions{})
	for n := 1; n <= 3*inlineText; n++ {
		subject := bytes.Repeat([]byte{'a'}, n)
		c.Match(l, subject)
		if c.Known(l, subject) == nil || *c.Note() != 0 {
			t.Fatalf("a subject of %d bytes is not cached, or has the note of another one", n)
		}
		*c.Note() = uint32(n)
		core := coreOf(c)
		line, k := core.known, keyOf(subject)
		digest := core.digest(subject, &k)
		for i := range subject {
			other := bytes.Clone(subject)
			other[i] = 'b'
			k := keyOf(other)
			if core.digest(other, &k) == digest || core.is(line, (*list)(l.core), other, &k) {
				t.Fatalf("byte %d of %d makes no difference", i, n)
			}
		}
		if c.Known(l, subject) == nil || *c.Note() != uint32(n) {
			t.Fatalf("a subject of %d bytes has lost its note", n)
		}
	}
}
