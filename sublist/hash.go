package sublist

import (
	"crypto/sha256"

	"peregrine/internal/base/base62"
)

// hashDigits is the length of a Hash.
const hashDigits = 8

// Hash returns a short token that represents a name in subjects: the name of a server
// in subjects of that server, or the name of an account in acknowledgements and
// {{account-hash()}}.
func Hash(name string) string {
	sum := sha256.Sum256([]byte(name))
	out := make([]byte, hashDigits)
	for i := range out {
		out[i] = base62.Digit(uint64(sum[i]))
	}
	return string(out)
}
