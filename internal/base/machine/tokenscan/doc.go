// Package tokenscan finds the ends of the tokens in a protocol line. A token ends at a delimiter, which is any byte up to ' '.
//
// On amd64 and arm64, a few vector instructions mark the delimiters among 128 bytes at once. They belong to the base instruction
// sets (SSE2, NEON), so the package needs no CPU check. Other processors, shorter input and longer lines take the portable scan,
// which examines eight bytes per step.
//
// # Invariants
//
//	I1 Both scans give the same results.
//	I2 No scan reads a byte outside of its slice.
package tokenscan
