package nonce

import (
	"crypto/rand"
	"encoding/base64"
)

// Length is the number of characters of a nonce.
const Length = 15

// New returns Length unpredictable characters.
func New() string {
	var raw [Length * 6 / 8]byte
	_, _ = rand.Read(raw[:]) // rand.Read never returns an error
	return base64.RawURLEncoding.EncodeToString(raw[:])
}
