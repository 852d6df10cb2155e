package format

import (
	"encoding/binary"
	"slices"
	"unsafe"
)

// These flags are in the upper bits of Columns.Subject. The last two constants are values of Columns.Back.
const (
	SlotAbsent = 1 << 31 // no message with this sequence, or it was removed
	SlotHeader = 1 << 30
	SlotTTL    = 1 << 29 // has a TTL, perhaps TTLNever
	SlotErased = 1 << 28 // its bytes are overwritten
	SlotFlag   = 1 << 27 // the stream's owner has flagged the message
	SlotName   = SlotFlag - 1

	SlotMarks = SlotHeader | SlotFlag

	ChainNone = 0         // there is no earlier message of the subject, or it is unknown
	ChainFar  = 1<<32 - 1 // the distance is too large to store
)

// Columns are the index of a block. They have one entry for each sequence, which is called a slot.
type Columns struct {
	Offset  []uint32 // of the record, counted through all chunks
	Subject []uint32 // flags and index into Names
	Back    []uint32 // distance to the previous message of the subject
	Names   Names
}

// EncodedSize returns the number of bytes that Append adds.
func (c *Columns) EncodedSize() int {
	return 12 + 12*len(c.Offset) + 4*c.Names.Len() + len(c.Names.joined())
}

// Append appends the encoding of the columns to dst.
//
// Shape, little-endian: slots u32 | names u32 | bytes of names u32 | offsets u32
// each | subjects u32 each | back u32 each | ends of names u32 each | names.
func (c *Columns) Append(dst []byte) []byte {
	names := &c.Names
	bytes := len(names.joined())
	dst = slices.Grow(dst, c.EncodedSize())
	dst = little.AppendUint32(dst, uint32(len(c.Offset)))
	dst = little.AppendUint32(dst, uint32(names.Len()))
	dst = little.AppendUint32(dst, uint32(bytes))
	for _, column := range [][]uint32{c.Offset, c.Subject, c.Back} {
		for _, v := range column {
			dst = little.AppendUint32(dst, v)
		}
	}
	for _, end := range names.ends {
		dst = little.AppendUint32(dst, end-names.begin)
	}
	return append(dst, names.joined()...)
}

// Decode adds the columns in b, and keeps b. It checks every number, so that later
// code cannot exceed any bounds. It returns false if b is invalid.
func (c *Columns) Decode(b []byte) bool {
	if len(b) < 12 {
		return false
	}
	slots, names, bytes := uint64(little.Uint32(b)), uint64(little.Uint32(b[4:])), uint64(little.Uint32(b[8:]))
	if uint64(len(b)) != 12+12*slots+4*names+bytes {
		return false
	}
	b = b[12:]
	all := numbersOf(b[:12*slots])
	b = b[12*slots:]
	text := b[4*names:]
	ends := numbersOf(b[:4*names])
	from := uint32(0)
	for _, end := range ends {
		if end < from || uint64(end) > bytes {
			return false
		}
		from = end
	}
	if uint64(from) != bytes {
		return false
	}
	part := Names{ends: ends, text: slices.Clip(text)}
	if c.Names.Len() == 0 {
		c.Names = part
	} else {
		for i := range uint32(part.Len()) {
			c.Names.Add(part.At(i))
		}
	}
	before := uint32(0)
	if n := len(c.Offset); n > 0 {
		before = c.Offset[n-1]
	}
	offsets, subjects, back := all[:slots:slots], all[slots:2*slots:2*slots], all[2*slots:]
	for i, offset := range offsets {
		word := subjects[i]
		if offset < before || (word&SlotAbsent == 0 && int(word&SlotName) >= c.Names.Len()) {
			return false
		}
		before = offset
	}
	if len(c.Offset) == 0 {
		c.Offset, c.Subject, c.Back = offsets, subjects, back
		return true
	}
	c.Offset, c.Subject, c.Back = append(c.Offset, offsets...), append(c.Subject, subjects...), append(c.Back, back...)
	return true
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
