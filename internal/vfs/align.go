package vfs

import (
	"fmt"
	"strings"
	"unsafe"
)

// Buffer returns n zeroed bytes whose address is aligned for direct I/O. n need
// not be a multiple of BlockSize.
func Buffer(n int) []byte {
	b := make([]byte, n+BlockSize)
	skip := int(-uintptr(unsafe.Pointer(unsafe.SliceData(b))) & (BlockSize - 1))
	return b[skip : skip+n : skip+n]
}

// DirtyBuffer returns n bytes with any content at any address. It is for callers that
// overwrite all bytes: clearing a large buffer would take a good part of the time for
// filling it.
func DirtyBuffer(n int) []byte {
	var s strings.Builder // strings.Builder does not clear its memory
	s.Grow(max(n, 1))
	s.WriteByte(0)
	return unsafe.Slice(unsafe.StringData(s.String()), n)
}

// AlignUp rounds n up to a multiple of BlockSize.
func AlignUp(n int64) int64 { return (n + BlockSize - 1) &^ (BlockSize - 1) }

// AlignDown rounds n down to a multiple of BlockSize.
func AlignDown(n int64) int64 { return n &^ (BlockSize - 1) }

// CheckAligned returns ErrUnaligned unless p and off are aligned for direct
// I/O.
func CheckAligned(op, name string, p []byte, off int64) error {
	return checkUnits(op, name, p, off, BlockSize)
}

// checkUnits is CheckAligned for a length that is a multiple of unit.
func checkUnits(op, name string, p []byte, off, unit int64) error {
	address := uintptr(unsafe.Pointer(unsafe.SliceData(p)))
	if len(p) == 0 || (uint64(address)|uint64(off))&(BlockSize-1) == 0 && int64(len(p))%unit == 0 {
		return nil
	}
	return fmt.Errorf("vfs: %s %s at %d, %d bytes: %w", op, name, off, len(p), ErrUnaligned)
}
