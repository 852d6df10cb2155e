package store

import (
	"slices"
	"unsafe"
)

// nameList has the subjects of a block one after the other, as on disk. It only grows, so its strings never change.
type nameList struct {
	ends  []uint32 // of each name in text
	text  []byte
	begin uint32 // of the first name
}

func (l *nameList) len() int { return len(l.ends) }

// start returns the offset of a name in text. i may be the number of names.
func (l *nameList) start(i int) uint32 {
	if i == 0 {
		return l.begin
	}
	return l.ends[i-1]
}

// at returns a name. The string is shared and immutable.
func (l *nameList) at(i uint32) string { return viewOf(l.text[l.start(int(i)):l.ends[i]]) }

// add appends a copy of name, and returns its index.
func (l *nameList) add(name string) uint32 {
	l.text = append(l.text, name...)
	l.ends = append(l.ends, uint32(len(l.text)))
	return uint32(len(l.ends) - 1)
}

// since returns the present names from an index on. Another goroutine may read them while l grows.
func (l *nameList) since(i int) nameList {
	return nameList{ends: slices.Clip(l.ends[i:]), text: slices.Clip(l.text), begin: l.start(i)}
}

// joined returns the bytes of all names.
func (l *nameList) joined() []byte { return l.text[l.begin:] }

// viewOf returns b as a string without copying it.
func viewOf(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
