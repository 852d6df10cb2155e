package format

import (
	"fmt"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/vfs"
)

// ReferenceHead is the size of a reference before the head of its record.
const ReferenceHead = 32

// AppendReference encodes the log record for a message that was written directly.
//
// Shape, little-endian: block u32 | generation u32 | offset u64 | stored u32 | within
// u32 | sum of the chunk's head u64 | head of the record (putRecordHead) | subject |
// xxh64 of all before it u64, turned by bind. within is the offset of the record in a
// shared chunk; it is zero otherwise.
func AppendReference(dst []byte, m *Message, file File, p Place, bind uint64) []byte {
	from := len(dst)
	dst = little.AppendUint32(dst, file.Block)
	dst = little.AppendUint32(dst, file.Generation)
	dst = little.AppendUint64(dst, uint64(p.Off))
	dst = little.AppendUint32(dst, p.Stored)
	dst = little.AppendUint32(dst, 0)
	dst = little.AppendUint64(dst, p.Sum)
	var head [RecordHead]byte
	putRecordHead(head[:], m)
	dst = append(dst, head[:]...)
	dst = append(dst, m.Subject...)
	return little.AppendUint64(dst, xxhash.Sum64(dst[from:])^bind)
}

// A Reference is the log record of a message that was written directly.
type Reference struct {
	File    File
	Place   Place
	Within  uint32  // offset of the record in its chunk
	Size    int     // of the record
	Header  bool    // there is one
	Message Message // without header and payload
}

// ReferenceOf decodes the output of AppendReference. shared means that the chunk may have other records. Errors: ErrCorrupt.
func ReferenceOf(shared bool, b []byte, bind uint64) (r Reference, err error) {
	end := len(b) - RecordSum
	if end < ReferenceHead+RecordHead || xxhash.Sum64(b[:end])^bind != little.Uint64(b[end:]) {
		return r, ErrCorrupt
	}
	r.File.Block, r.File.Generation = little.Uint32(b), little.Uint32(b[4:])
	r.Place = Place{Off: int64(little.Uint64(b[8:])), Stored: little.Uint32(b[16:]), Sum: little.Uint64(b[24:])}
	head := b[ReferenceHead : ReferenceHead+RecordHead]
	r.Size = lengthAt(head)
	subject, header := int(little.Uint16(head[4:])), lengthAt(head[8:])
	payload := r.Size - RecordMin - subject - header
	fits := r.Size == int(r.Place.Stored)
	if shared {
		r.Within = little.Uint32(b[20:])
		fits = r.Place.Stored <= ChunkBytesMax && int64(r.Within)+int64(r.Size) <= int64(r.Place.Stored)
	}
	if r.Size > RecordBytesMax || !fits || header > HeaderBytesMax || payload < 0 ||
		end-ReferenceHead-RecordHead != subject || r.Place.Off < 0 || r.Place.Off%vfs.BlockSize != 0 ||
		r.Place.Off > 1<<40 || !r.Place.Written() || r.File.Block == 1<<32-1 {
		return r, ErrCorrupt
	}
	m := &r.Message
	r.Header = header > 0
	m.Flagged = little.Uint16(head[6:]) == recordFlagged
	m.TTL = little.Uint32(head[12:])
	m.Seq = Seq(little.Uint64(head[16:]))
	m.Time = int64(little.Uint64(head[24:]))
	m.Subject = b[ReferenceHead+RecordHead : end : end]
	if m.Seq == 0 || m.Seq >= SeqLimit {
		return r, ErrCorrupt
	}
	return r, nil
}

// DescribeReference describes a reference in words. b may be invalid.
func DescribeReference(b []byte) string {
	if len(b) < ReferenceHead+RecordHead+RecordSum {
		return fmt.Sprintf("reference, not valid, %d bytes", len(b))
	}
	head := b[ReferenceHead:]
	return fmt.Sprintf("message %d %q, %d bytes in %s at %d", little.Uint64(head[16:]), head[RecordHead:len(head)-RecordSum],
		little.Uint32(head), File{little.Uint32(b), little.Uint32(b[4:])}.Name(), little.Uint64(b[8:]))
}
