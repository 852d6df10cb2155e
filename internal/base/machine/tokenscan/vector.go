//go:build amd64 || arm64

package tokenscan

const vectorized = true

// delimiters returns one bit for each byte of p, set for a delimiter.
//
//go:noescape
func delimiters(p *[window]byte) (low, high uint64)
