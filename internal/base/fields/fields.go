package fields

import (
	"encoding/binary"
	"math"
)

// Append appends numbers as uvarints.
func Append(dst []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

// Bit returns the number that Reader.Flag decodes as set.
func Bit(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

// A Reader decodes fields from untrusted bytes. After the first error, Rest is empty and all results are zero.
type Reader struct {
	Rest   []byte // the bytes that are not read yet; borrowed
	failed bool
}

// Fail records an error. The caller uses it for a value that is well-formed but invalid.
func (r *Reader) Fail() { *r = Reader{failed: true} }

// Failed reports whether there was an error.
func (r *Reader) Failed() bool { return r.failed }

// Done reports whether all bytes were read without an error.
func (r *Reader) Done() bool { return !r.failed && len(r.Rest) == 0 }

// UpTo reads a uvarint that must not exceed most.
func (r *Reader) UpTo(most uint64) uint64 {
	v, n := binary.Uvarint(r.Rest)
	if n <= 0 || v > most {
		r.Fail()
		return 0
	}
	r.Rest = r.Rest[n:]
	return v
}

// Number reads any uvarint.
func (r *Reader) Number() uint64 {
	if len(r.Rest) > 0 && r.Rest[0] < 0x80 { // most lengths and counts
		v := r.Rest[0]
		r.Rest = r.Rest[1:]
		return uint64(v)
	}
	return r.UpTo(math.MaxUint64)
}

// Signed reads a result of binary.AppendVarint.
func (r *Reader) Signed() int64 {
	v := r.UpTo(math.MaxUint64)
	return int64(v>>1) ^ -int64(v&1)
}

// Flag reads a uvarint that must be 0 or 1.
func (r *Reader) Flag() bool { return r.UpTo(1) == 1 }

// Count reads the length of a list whose elements take at least size bytes each. So the input bounds the caller's loop and memory.
func (r *Reader) Count(size int) int { return int(r.UpTo(uint64(len(r.Rest) / size))) }

// Take returns the next n bytes. They are borrowed, and an append to them does not overwrite the input.
func (r *Reader) Take(n uint64) []byte {
	if n > uint64(len(r.Rest)) {
		r.Fail()
		return nil
	}
	b := r.Rest[:n:n]
	r.Rest = r.Rest[n:]
	return b
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if b := r.Take(1); b != nil {
		return b[0]
	}
	return 0
}

// Bytes reads a uvarint, and takes that many bytes.
func (r *Reader) Bytes() []byte { return r.Take(r.Number()) }
