package format

import (
	"slices"
	"unsafe"
)

// Names has the subjects of a block one after the other, as on disk. It only grows, so its strings never change.
type Names struct {
	ends  []uint32 // of each name in text
	text  []byte
	begin uint32 // of the first name
}

// Len returns the number of names.
func (l *Names) Len() int { return len(l.ends) }

// start returns the offset of a name in text. i may be the number of names.
func (l *Names) start(i int) uint32 {
	if i == 0 {
		return l.begin
	}
	return l.ends[i-1]
}

// At returns a name. The string is shared and immutable.
func (l *Names) At(i uint32) string {
	name := l.text[l.start(int(i)):l.ends[i]]
	return unsafe.String(unsafe.SliceData(name), len(name))
}

// Add appends a copy of name, and returns its index.
func (l *Names) Add(name string) uint32 {
	l.text = append(l.text, name...)
	l.ends = append(l.ends, uint32(len(l.text)))
	return uint32(len(l.ends) - 1)
}

// Since returns the present names from an index on. Another goroutine may read them while l grows.
func (l *Names) Since(i int) Names {
	return Names{ends: slices.Clip(l.ends[i:]), text: slices.Clip(l.text), begin: l.start(i)}
}

// joined returns the bytes of all names.
func (l *Names) joined() []byte { return l.text[l.begin:] }

// Memory returns the bytes that the list has allocated.
func (l *Names) Memory() int { return 4*cap(l.ends) + cap(l.text) }

// EmptyLike returns an empty list with a little more room than l uses.
func EmptyLike(l *Names) Names {
	return Names{ends: make([]uint32, 0, l.Len()+l.Len()/32), text: make([]byte, 0, len(l.text)+len(l.text)/16)}
}
