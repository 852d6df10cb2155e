package operator

import (
	"crypto/sha256"
	"sync"
)

// verifiedMax bounds a verifiedTokens to about 2 MiB.
const verifiedMax = 1 << 15

// verifiedTokens holds the digests of tokens whose signatures a Trust has verified. A token is decoded several times on its way from a
// push or a preload to a login, and the signature is most of the cost. A full set starts again.
type verifiedTokens struct {
	mu      sync.Mutex // guards digests
	digests map[[sha256.Size]byte]struct{}
}

func (v *verifiedTokens) has(digest [sha256.Size]byte) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	_, ok := v.digests[digest]
	return ok
}

func (v *verifiedTokens) add(digest [sha256.Size]byte) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.digests == nil || len(v.digests) >= verifiedMax {
		v.digests = make(map[[sha256.Size]byte]struct{})
	}
	v.digests[digest] = struct{}{}
}
