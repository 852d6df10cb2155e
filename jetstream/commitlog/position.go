package commitlog

import (
	"fmt"

	"peregrine/internal/vfs"
)

// A Position is a place in the log: the segment number in the upper half, and
// the byte offset in that segment in the lower half. Later records have larger
// positions, also across segments. 0 is no position.
type Position uint64

func at(segment uint64, off int64) Position { return Position(segment<<32 | uint64(off)) }

// Segment returns the number of the segment.
func (p Position) Segment() uint64 { return uint64(p >> 32) }

// Offset returns the offset in the segment, in bytes.
func (p Position) Offset() int64 { return int64(uint32(p)) }

// String returns segment and offset, such as "12/8256".
func (p Position) String() string { return fmt.Sprintf("%d/%d", p.Segment(), p.Offset()) }

// block returns the first block boundary at or after p in its segment.
func (p Position) block() Position { return at(p.Segment(), vfs.AlignUp(p.Offset())) }

// An OwnerID is the number of an owner: a stream, a consumer or a raft group. It
// has no meaning for the log. After a drop, a number must not be reused.
type OwnerID uint64

// A Kind tells the owner how to interpret a record.
type Kind uint8
