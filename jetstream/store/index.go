package store

import (
	"encoding/binary"
	"slices"
	"unsafe"
)

// indexPart is a part of a block's columns on disk. It has the entries since the
// previous part. A sealed block has a single part.
type indexPart struct {
	place  position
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
func (b *block) index() position {
	if len(b.parts) != 1 {
		return position{}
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
		if b.parts[n-1].slots-before > len(b.ix.offset)-b.parts[n-1].slots {
			break
		}
		n--
	}
	return n
}

// columnsPart is a part of a block's columns that another goroutine may encode.
type columnsPart struct {
	columns
	size int // of the encoding
}

// since returns the columns from a slot and a name on. It copies the subjects, because removals
// change them. The other columns only grow.
func (ix *columns) since(slot, name int) *columnsPart {
	p := &columnsPart{columns: columns{
		offset: ix.offset[slot:], subject: slices.Clone(ix.subject[slot:]), back: ix.back[slot:], names: ix.names.since(name),
	}}
	p.size = 12 + 12*len(p.offset) + 4*p.names.len() + len(p.names.joined())
	return p
}

// appendColumns encodes a block's columns from a slot and a name on.
//
// Shape, little-endian: slots u32 | names u32 | bytes of names u32 | offsets u32
// each | subjects u32 each | back u32 each | ends of names u32 each | names.
func appendColumns(dst []byte, ix *columns, slot, name int) []byte {
	names := ix.names.since(name)
	bytes := len(names.joined())
	dst = slices.Grow(dst, 12+12*len(ix.offset[slot:])+4*names.len()+bytes)
	dst = little.AppendUint32(dst, uint32(len(ix.offset[slot:])))
	dst = little.AppendUint32(dst, uint32(names.len()))
	dst = little.AppendUint32(dst, uint32(bytes))
	for _, column := range [][]uint32{ix.offset, ix.subject, ix.back} {
		for _, v := range column[slot:] {
			dst = little.AppendUint32(dst, v)
		}
	}
	for _, end := range names.ends {
		dst = little.AppendUint32(dst, end-names.begin)
	}
	return append(dst, names.joined()...)
}

// readColumns reads a block's columns with read, which reads one chunk of them, and
// notes what each part has. Errors: ErrCorrupt, those of read.
func (b *block) readColumns(read func(position) ([]byte, error)) (*columns, error) {
	ix := &columns{}
	for i := range b.parts {
		p := &b.parts[i]
		raw, err := read(p.place)
		if err != nil {
			return nil, err
		}
		if err := ix.decode(raw); err != nil {
			return nil, err
		}
		p.slots, p.names = len(ix.offset), ix.names.len()
	}
	return ix, nil
}

// decode adds the columns in b, and keeps b. It checks every number, so that later
// code cannot exceed any bounds.
func (ix *columns) decode(b []byte) error {
	if len(b) < 12 {
		return ErrCorrupt
	}
	slots, names, bytes := uint64(little.Uint32(b)), uint64(little.Uint32(b[4:])), uint64(little.Uint32(b[8:]))
	if uint64(len(b)) != 12+12*slots+4*names+bytes {
		return ErrCorrupt
	}
	b = b[12:]
	all := numbersOf(b[:12*slots])
	b = b[12*slots:]
	text := b[4*names:]
	ends := numbersOf(b[:4*names])
	from := uint32(0)
	for _, end := range ends {
		if end < from || uint64(end) > bytes {
			return ErrCorrupt
		}
		from = end
	}
	if uint64(from) != bytes {
		return ErrCorrupt
	}
	if part := (nameList{ends: ends, text: slices.Clip(text)}); ix.names.len() == 0 {
		ix.names = part
	} else {
		for i := range uint32(part.len()) {
			ix.names.add(part.at(i))
		}
	}
	before := uint32(0)
	if n := len(ix.offset); n > 0 {
		before = ix.offset[n-1]
	}
	offsets, subjects, back := all[:slots:slots], all[slots:2*slots:2*slots], all[2*slots:]
	for i, offset := range offsets {
		word := subjects[i]
		if offset < before || (word&slotAbsent == 0 && int(word&slotName) >= ix.names.len()) {
			return ErrCorrupt
		}
		before = offset
	}
	if len(ix.offset) == 0 {
		ix.offset, ix.subject, ix.back = offsets, subjects, back
		return nil
	}
	ix.offset, ix.subject, ix.back = append(ix.offset, offsets...), append(ix.subject, subjects...), append(ix.back, back...)
	return nil
}

// numbersOf returns the u32 numbers in b. It keeps b if the machine has the byte
// order of the format.
func numbersOf(b []byte) []uint32 {
	n := len(b) / 4
	if p := unsafe.SliceData(b); n > 0 && nativeLittle && uintptr(unsafe.Pointer(p))%4 == 0 {
		return unsafe.Slice((*uint32)(unsafe.Pointer(p)), n)[:n:n]
	}
	all := make([]uint32, n)
	for i := range all {
		all[i] = little.Uint32(b[4*i:])
	}
	return all
}

// nativeLittle reports whether the machine stores the low byte first.
var nativeLittle = binary.NativeEndian.Uint16([]byte{1, 0}) == 1
