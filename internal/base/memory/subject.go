package memory

import "strings"

// OfSubject estimates the part of a subscription's memory that depends on its subject.
func OfSubject(subject string) int64 {
	const usualTokens, tokenBytes = 8, 128 // a token may need a node of its own
	return int64(max(strings.Count(subject, ".")-usualTokens, 0)*tokenBytes + 2*len(subject))
}
