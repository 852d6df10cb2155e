package share

import (
	"crypto/sha256"
	"encoding/hex"
)

// The suffix of a subgroup's name is the separator and the digits of the hash. No share name contains a "#".
const (
	separator  = "#mqtt-"
	hashBytes  = 8
	suffixSize = len(separator) + 2*hashBytes
)

// Subgroup returns the name of the queue group for a share name and the subject of a filter.
func Subgroup(name, subject string) string {
	sum := sha256.Sum256([]byte(subject))
	return name + separator + hex.EncodeToString(sum[:hashBytes])
}

// IsSubgroup reports whether a queue group belongs to a shared subscription.
func IsSubgroup(group string) bool {
	at := len(group) - suffixSize
	return at > 0 && group[at:at+len(separator)] == separator
}

// Name returns the share name of a subgroup, and any other group unchanged.
func Name(group string) string {
	if IsSubgroup(group) {
		return group[:len(group)-suffixSize]
	}
	return group
}
