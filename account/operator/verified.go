package operator

import (
	"crypto/sha256"
	"sync"

	"github.com/nats-io/jwt/v2"
)

// verifiedMax bounds a verifiedTokens to about 2 MiB.
const verifiedMax = 1 << 15

// verifiedTokens holds the digests of tokens whose signatures a Trust has verified. The token of an account is decoded several times on
// its way from a push to a login, and that of a user at each reconnect. The signature is most of the cost. A full set starts again.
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

// verifyOnce is verify that checks the signature of a token only once. keys must know the issuer each time. v may be nil.
func verifyOnce[C jwt.Claims](v *verifiedTokens, token string, parsed *jwt.UnverifiedToken, keys jwt.KeyResolver) (C, error) {
	if _, known := keys(parsed.Issuer()); !known || v == nil {
		return verify[C](parsed, keys)
	}
	digest := sha256.Sum256([]byte(token))
	if v.has(digest) {
		if c, ok := parsed.UnverifiedClaims().(C); ok {
			return c, nil
		}
	}
	c, err := verify[C](parsed, keys)
	if err == nil {
		v.add(digest)
	}
	return c, err
}
