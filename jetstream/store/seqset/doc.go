// Package seqset provides a set of sequence numbers that is stored as ranges.
//
// # Words
//
// A range has a first and a last number; both belong to the set. Ranges are
// stored in pages of up to 256, so that the cost of a change depends on the size
// of one page and the number of pages.
//
//	{1–5, 9–9, 20–31}  →  [1 5] [9 9] | [20 31]
//
// # Ownership
//
// One goroutine owns a Set. Clone makes a copy for another goroutine.
//
// # Invariants
//
//	I1 Ranges ascend and neither overlap nor touch.
//	I2 No page is empty.
//
// # Format
//
// Append writes: version u8 (1), then uvarints: number of ranges, and for each
// range its distance from the end of the previous range and its length − 1.
// Decode rejects all other encodings.
//
// # Failure
//
// Decode returns ErrInvalid. The memory it allocates is limited by the size of
// its input.
package seqset
