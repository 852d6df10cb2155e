package store

import (
	"slices"

	"peregrine/jetstream/store/internal/format"
)

// indexPart is a part of a block's columns on disk. It has the entries since the
// previous part. A sealed block has a single part.
type indexPart struct {
	place  format.Place
	chunks int // number of chunks that this part and the earlier ones cover
	slots  int // the same for slots; known after reading or writing them
	names  int
}

// indexed returns the number of chunks that the columns on disk cover.
func (b *block) indexed() int {
	if n := len(b.parts); n > 0 {
		return b.parts[n-1].chunks
	}
	return 0
}

// index returns the place of a sealed block's columns.
func (b *block) index() format.Place {
	if len(b.parts) != 1 {
		return format.Place{}
	}
	return b.parts[0].place
}

// finalParts returns the number of parts that stay when new columns are written. The
// new part replaces all last parts that are not larger. So each entry is written only
// a logarithmic number of times, and there are few parts to read.
func (b *block) finalParts() int {
	n := len(b.parts)
	for n > 0 {
		before := 0
		if n > 1 {
			before = b.parts[n-2].slots
		}
		if b.parts[n-1].slots-before > len(b.ix.Offset)-b.parts[n-1].slots {
			break
		}
		n--
	}
	return n
}

// since returns the columns from a slot and a name on. It copies the subjects, because removals
// change them. The other columns only grow.
func (ix *columns) since(slot, name int) *format.Columns {
	return &format.Columns{
		Offset: ix.Offset[slot:], Subject: slices.Clone(ix.Subject[slot:]), Back: ix.Back[slot:], Names: ix.Names.Since(name),
	}
}

// readColumns reads a block's columns with read, which reads one chunk of them, and
// notes what each part has. Errors: ErrCorrupt, those of read.
func (b *block) readColumns(read func(format.Place) ([]byte, error)) (*columns, error) {
	ix := &columns{}
	for i := range b.parts {
		p := &b.parts[i]
		raw, err := read(p.place)
		if err != nil {
			return nil, err
		}
		if !ix.Decode(raw) {
			return nil, ErrCorrupt
		}
		p.slots, p.names = len(ix.Offset), ix.Names.Len()
	}
	return ix, nil
}
