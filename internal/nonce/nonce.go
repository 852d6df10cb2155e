package nonce

import (
	"crypto/rand"
	"encoding/base64"
	"io"
)

// New returns 15 unpredictable characters.
func New() string { return From(rand.Reader) }

// From returns 15 characters made of the bytes of random, which must not fail.
func From(random io.Reader) string {
	var raw [11]byte
	_, _ = io.ReadFull(random, raw[:])
	return base64.RawURLEncoding.EncodeToString(raw[:])
}
