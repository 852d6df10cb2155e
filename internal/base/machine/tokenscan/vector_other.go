//go:build !amd64 && !arm64

package tokenscan

const vectorized = false

func delimiters(*[window]byte) (low, high uint64) { panic("tokenscan: no vector scan") }
