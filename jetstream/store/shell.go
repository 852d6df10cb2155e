package store

import (
	"crypto/rand"
	"io"
)

// This file has all goroutines and system randomness of the package. A store with
// Files.Foreground and Files.Random uses neither.

// background runs a read in advance, which ends by itself.
func (f *Files) background(read func()) {
	if f.Foreground {
		read()
		return
	}
	go read()
}

// orSystemRandom returns random, or the default of Files.Random if random is nil.
func orSystemRandom(random io.Reader) io.Reader {
	if random == nil {
		return rand.Reader
	}
	return random
}
