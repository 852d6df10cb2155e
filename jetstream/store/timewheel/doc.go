// Package timewheel finds messages that have expired.
//
// # Words
//
// An entry is a sequence number with a deadline in nanoseconds; the caller
// chooses the clock. Entries are distributed to slots by the second of their
// deadline. After the last slot, the first one follows again, so that a slot
// contains entries of many rounds.
//
// # Ownership
//
// One goroutine owns a Wheel. It has no clock: the caller passes the time to
// ExpireSome. Clone makes a copy for another goroutine.
//
// # Invariants
//
//	I1 ExpireSome returns each entry whose deadline has passed once, ordered by deadline and
//	   then by sequence.
//	I2 Next is never later than the earliest deadline.
//
// # Format
//
// Append writes version u8 (1), the number of entries as a uvarint, and then the
// entries by sequence: the distance from the previous sequence as a uvarint, and
// the deadline as i64, little-endian. Decode rejects all other encodings.
//
// # Failure
//
// Decode returns ErrInvalid. The memory it allocates is limited by the size of
// its input.
package timewheel
