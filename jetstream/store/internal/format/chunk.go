package format

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/s2"

	"peregrine/internal/base/fields"
	"peregrine/internal/vfs"
)

var little = binary.LittleEndian

// The sizes and kinds of chunks.
const (
	magicChunk   = 0x4b434750 // "PGCK"
	chunkVersion = 1
	ChunkHead    = 64

	KindRecords = 1
	KindColumns = 2

	codecNone = 0
	codecS2   = 1

	// ChunkBytesMax bounds the size in a chunk's head, which may be wrong.
	ChunkBytesMax = 1 << 30
)

// A Place locates a chunk in its block's file. The zero value means that the chunk is not written.
type Place struct {
	Off    int64
	Stored uint32 // size of the payload after the head
	Sum    uint64 // checksum of the head
}

// Written reports whether the chunk has a place.
func (p Place) Written() bool { return p.Sum != 0 }

// Room returns the size of the chunk in the file.
func (p Place) Room() int64 { return vfs.AlignUp(ChunkHead + int64(p.Stored)) }

// End returns the offset behind the chunk.
func (p Place) End() int64 { return p.Off + p.Room() }

// AppendPlace encodes a place: uvarints of the offset in blocks of 4 KiB and of the number of stored bytes, and a u64 sum.
func AppendPlace(dst []byte, p Place) []byte {
	dst = binary.AppendUvarint(dst, uint64(p.Off/vfs.BlockSize))
	dst = binary.AppendUvarint(dst, uint64(p.Stored))
	return little.AppendUint64(dst, p.Sum)
}

// ReadPlace decodes the output of AppendPlace.
func ReadPlace(r *fields.Reader) Place {
	p := Place{Off: int64(r.UpTo(1<<40)) * vfs.BlockSize, Stored: uint32(r.UpTo(ChunkBytesMax))}
	if sum := r.Take(8); sum != nil {
		p.Sum = little.Uint64(sum)
	}
	return p
}

// A File identifies the file of one generation of a block.
type File struct{ Block, Generation uint32 }

// Name returns the name of the file in its stream's folder.
func (f File) Name() string { return fmt.Sprintf("%08x.%x.blk", f.Block, f.Generation) }

// ParseFile is the inverse of File.Name.
func ParseFile(name string) (f File, ok bool) {
	n, err := fmt.Sscanf(name, "%08x.%x.blk", &f.Block, &f.Generation)
	return f, n == 2 && err == nil && name == f.Name()
}

// At returns the address of the chunk at an offset of the file.
func (f File) At(off int64) Address { return Address{f, off} }

// An Address says where a chunk belongs. The chunk's checksum depends on it, so a stale or misdirected chunk is invalid.
type Address struct {
	File
	Off int64
}

// A Codec encodes and decodes the chunks of one stream.
type Codec struct {
	Identity  uint64     // of the stream; part of each checksum
	Compress  bool       // applies only to encoding
	Encrypter *Encrypter // nil: the stream has no key
	packed    []byte     // memory for compressed content
}

// ErrCipher means that a chunk is intact, but the Codec lacks its cipher. All other errors of OpenChunk mean corruption.
var ErrCipher = errors.New("another cipher")

// AppendChunk appends a complete chunk, padded to full blocks, to dst, whose
// length must be a multiple of a block too. raw is borrowed.
//
// Shape, little-endian: magic u32 | version u8 | kind u8 | codec u8 | cipher u8 |
// stored u32 | size u32 | block u32 | generation u32 | start u32 | zero u32 |
// zeros [16] | payload xxh64 u64 | sum u64, the xxh64 of the stream's identity,
// the offset in the file and the 56 bytes before it. Then the payload: raw,
// compressed and then encrypted as codec and cipher say.
func (c *Codec) AppendChunk(dst []byte, kind uint8, raw []byte, start uint32, at Address) ([]byte, Place, error) {
	from := len(dst)
	var zeros [ChunkHead]byte
	dst = append(dst, zeros[:]...)
	head := dst[from : from+ChunkHead]
	beginChunkHead(head, kind)
	payload := raw
	if c.Compress && len(raw) > 256 {
		//lint:ignore SA1019 the stored format is S2
		c.packed = s2.Encode(c.packed[:cap(c.packed)], raw)
		if len(c.packed) < len(raw)-len(raw)/16 {
			payload, head[6] = c.packed, codecS2
		}
	}
	if c.Encrypter != nil {
		head[7] = c.Encrypter.Cipher
		var err error
		if dst, err = c.Encrypter.Encrypt(dst, payload, head[:8]); err != nil {
			return dst, Place{}, err
		}
	} else {
		dst = append(dst, payload...)
	}
	head = dst[from : from+ChunkHead]
	stored := dst[from+ChunkHead:]
	p := Place{Off: at.Off, Stored: uint32(len(stored))}
	p.Sum = c.endChunkHead(head, p.Stored, uint32(len(raw)), start, at, xxhash.Sum64(stored))
	for len(dst) < from+int(p.Room()) {
		dst = append(dst, zeros[:min(ChunkHead, from+int(p.Room())-len(dst))]...)
	}
	return dst, p, nil
}

// PutChunkHead writes the head of an unencrypted chunk to b and returns the head's
// checksum. sum is the checksum of the payload, which has size bytes.
func (c *Codec) PutChunkHead(b []byte, kind uint8, size, start uint32, at Address, sum uint64) uint64 {
	head := b[:ChunkHead]
	clear(head)
	beginChunkHead(head, kind)
	return c.endChunkHead(head, size, size, start, at, sum)
}

// beginChunkHead writes the first fields of the head of an unencrypted chunk.
func beginChunkHead(head []byte, kind uint8) {
	little.PutUint32(head, magicChunk)
	head[4], head[5] = chunkVersion, kind
}

// endChunkHead writes the other fields of a head and returns the head's
// checksum.
func (c *Codec) endChunkHead(head []byte, stored, size, start uint32, at Address, sum uint64) uint64 {
	little.PutUint32(head[8:], stored)
	little.PutUint32(head[12:], size)
	little.PutUint32(head[16:], at.Block)
	little.PutUint32(head[20:], at.Generation)
	little.PutUint32(head[24:], start)
	little.PutUint64(head[48:], sum)
	own := c.headSum(head, at.Off)
	little.PutUint64(head[56:], own)
	return own
}

func (c *Codec) headSum(head []byte, off int64) uint64 {
	var b [16 + 56]byte
	little.PutUint64(b[0:], c.Identity)
	little.PutUint64(b[8:], uint64(off))
	copy(b[16:], head[:56])
	return xxhash.Sum64(b[:]) | 1 // never 0
}

// OpenChunk checks the chunk at the beginning of b, which was read from at, and appends its decoded content to dst. If the content needs
// no decoding, the first result is a part of b instead, and the second one is true.
func (c *Codec) OpenChunk(dst, b []byte, kind uint8, at Address, want Place) ([]byte, bool, error) {
	corrupt := func(what string) ([]byte, bool, error) { return nil, false, errors.New(what) }
	if len(b) < ChunkHead+int(want.Stored) {
		return corrupt("cut short")
	}
	head := b[:ChunkHead]
	stored := b[ChunkHead : ChunkHead+int(want.Stored)]
	size := little.Uint32(head[12:])
	switch {
	case little.Uint32(head) != magicChunk || head[4] != chunkVersion || head[5] != kind:
		return corrupt("no head")
	case little.Uint64(head[56:]) != want.Sum || c.headSum(head, at.Off) != want.Sum:
		return corrupt("head's sum")
	case little.Uint32(head[8:]) != want.Stored || little.Uint32(head[16:]) != at.Block ||
		little.Uint32(head[20:]) != at.Generation || size > ChunkBytesMax:
		return corrupt("head")
	case xxhash.Sum64(stored) != little.Uint64(head[48:]):
		return corrupt("sum")
	}
	if head[7] != 0 {
		if c.Encrypter == nil || c.Encrypter.Cipher != head[7] {
			return nil, false, ErrCipher
		}
		before := dst
		if head[6] == codecS2 {
			before = c.packed[:0]
		}
		out, ok := c.Encrypter.Decrypt(before, stored, head[:8])
		switch {
		case !ok:
			return corrupt("decryption")
		case head[6] == codecS2:
			c.packed = out
			stored = out
		case head[6] != codecNone || len(out)-len(dst) != int(size):
			return corrupt("codec")
		default:
			return out, false, nil
		}
	}
	if head[6] == codecS2 {
		n, err := s2.DecodedLen(stored)
		if err != nil || n != int(size) {
			return corrupt("compressed length")
		}
		from := len(dst)
		dst = append(dst, make([]byte, n)...)
		if _, err := s2.Decode(dst[from:], stored); err != nil {
			return corrupt("compression")
		}
		return dst, false, nil
	}
	if head[6] != codecNone || len(stored) != int(size) {
		return corrupt("codec")
	}
	return stored, true, nil
}

// Packed reports whether the chunk with this head is compressed or encrypted.
func Packed(head []byte) bool { return head[6] != codecNone || head[7] != 0 }

// CheckWithoutKey checks the sum of the chunk at off and returns the size of the
// chunk in the file. Without a chunk at off it returns the size of one file
// system block, and false.
func CheckWithoutKey(f io.ReaderAt, off, size int64) (room int64, ok bool, err error) {
	var head [ChunkHead]byte
	if n, err := f.ReadAt(head[:], off); n < len(head) {
		return vfs.BlockSize, false, hideEOF(err)
	}
	p := Place{Off: off, Stored: little.Uint32(head[8:])}
	if little.Uint32(head[:]) != magicChunk || head[4] != chunkVersion || off+ChunkHead+int64(p.Stored) > size {
		return vfs.BlockSize, false, nil
	}
	sum := xxhash.New()
	n, err := io.Copy(sum, io.NewSectionReader(f, off+ChunkHead, int64(p.Stored)))
	if err != nil {
		return vfs.BlockSize, false, err
	}
	if n < int64(p.Stored) || sum.Sum64() != little.Uint64(head[48:]) {
		return vfs.BlockSize, false, nil
	}
	return p.Room(), true, nil
}

func hideEOF(err error) error {
	if err == io.EOF {
		return nil
	}
	return err
}
