package tokenscan

import (
	"encoding/binary"
	"math/bits"
)

// window is the number of bytes that the vector scan examines.
const window = 128

// Line finds the ends of up to four tokens at the start of b. The tokens after the first one continue while their delimiter is a space.
//
// first is the end of the first token and last that of the last one. previous and earlier are the ends of the two tokens before the
// last one; earlier is -1 if there are only two tokens. Tokens may be empty. An end is len(b) if b has no further delimiter.
func Line(b []byte) (first, earlier, previous, last int) {
	if !vectorized || len(b) <= window {
		return portableLine(b)
	}
	var m marks
	m.low, m.high = delimiters((*[window]byte)(b))
	first = m.first()
	m = m.others()
	second := m.first()
	if second < window && b[second] != ' ' {
		return first, -1, first, second
	}
	m = m.others()
	third := m.first()
	if third < window && b[third] != ' ' {
		return first, first, second, third
	}
	if fourth := m.others().first(); fourth < window {
		return first, second, third, fourth
	}
	return portableLine(b)
}

// marks has one bit for each byte of a window. Its methods have no branch, because a token may end in either half.
type marks struct{ low, high uint64 }

// first returns the index of the first bit, or window.
func (m marks) first() int {
	low := bits.TrailingZeros64(m.low)
	return low + bits.TrailingZeros64(m.high)&-(low>>6)
}

// others returns m without its first bit.
func (m marks) others() marks {
	low, borrow := bits.Sub64(m.low, 1, 0)
	return marks{m.low & low, m.high & (m.high - borrow)}
}

func portableLine(b []byte) (first, earlier, previous, last int) {
	first = End(b, 0)
	earlier, previous = -1, first
	last = End(b, min(first+1, len(b)))
	for range 2 {
		if last == len(b) || b[last] != ' ' {
			break
		}
		earlier, previous = previous, last
		last = End(b, last+1)
	}
	return first, earlier, previous, last
}

// End returns the index of the first delimiter in b at or after i, or len(b).
func End(b []byte, i int) int {
	for len(b)-i >= 8 {
		if m := InWord(binary.LittleEndian.Uint64(b[i:])); m != 0 {
			return i + bits.TrailingZeros64(m)>>3
		}
		i += 8
	}
	for i < len(b) && b[i] > ' ' {
		i++
	}
	return i
}

// InWord returns 0 if a little-endian word has no delimiter. Otherwise the lowest bit of the result is in the first delimiter.
// Subtracting 0x21 from each byte sets the high bit of the bytes below 0x21; a borrow can only mark later bytes by mistake.
func InWord(w uint64) uint64 {
	const everyByte = 0x0101010101010101
	return (w - 0x21*everyByte) &^ w & (0x80 * everyByte)
}
