package codec

import (
	"encoding/binary"
	"math/bits"
)

// Ahead is a plain publish that was looked at without parsing it into a Frame: a whole
// canonical PUB without a reply. All places count from the first byte of the frame.
type Ahead struct {
	Subject int // end of the subject, which begins at AheadSubject
	Size    int // length of the payload
	End     int // length of the frame; 0: anything else, which Next decides
}

// AheadSubject is where the subject of an Ahead begins.
const AheadSubject = len("PUB ")

const wordPub = 'P' | 'U'<<8 | 'B'<<16 | ' '<<24

// Ahead looks at the frame at the start of b. p must be between two frames; it does not
// change.
func (p *Parser) Ahead(b []byte) (a Ahead) {
	if len(b) < 16 || binary.LittleEndian.Uint32(b) != wordPub {
		return a
	}
	subject := tokenEnd(b, AheadSubject)
	lo := subject + 1
	if subject == AheadSubject || len(b) < lo+8 || b[subject] != ' ' {
		return a
	}
	size, digits := sizeWord(binary.LittleEndian.Uint64(b[lo:]))
	hi := lo + digits
	if digits == 0 || len(b) < hi+2 || b[hi] != '\r' || b[hi+1] != '\n' || hi-AheadSubject > p.controlLineMax() {
		return a
	}
	end := p.whole(b, hi+2, size)
	if end == 0 {
		return a
	}
	return Ahead{Subject: subject, Size: size, End: end}
}

// Alike returns how many frames, limit at most, follow the first frame of b and differ from it
// only in the bytes of their subjects and payloads. a describes the first frame, and so all of them.
// Their places are known in advance, so the processor checks several at the same time.
func (a Ahead) Alike(b []byte, limit int) (n int) {
	rest := a.End - 2 - a.Size - a.Subject // blank, size and line end
	if rest > 8 || len(b) < a.Subject+8 {
		return 0
	}
	mask := ^uint64(0) >> (64 - 8*uint(rest))
	want := binary.LittleEndian.Uint64(b[a.Subject:])
	for b = b[a.End:]; n < limit && len(b) >= a.End+8; b = b[a.End:] {
		if binary.LittleEndian.Uint32(b) != wordPub || (binary.LittleEndian.Uint64(b[a.Subject:])^want)&mask != 0 ||
			b[a.End-2] != '\r' || b[a.End-1] != '\n' || tokenEnd(b, AheadSubject) != a.Subject {
			break
		}
		n++
	}
	return n
}

// sizeWord reads the decimal number at the start of a little-endian word without a
// branch for each digit. It returns 0 digits if there is none, or none that ends within
// the word.
func sizeWord(w uint64) (size, digits int) {
	w ^= '0' * everyByte
	// A byte above 9 carries into its high bit, or has it already.
	other := ((w &^ highBits) + (0x80-10)*everyByte | w) & highBits
	if other == 0 {
		return 0, 0
	}
	digits = bits.TrailingZeros64(other) >> 3
	if digits == 0 {
		return 0, 0
	}
	// Leading zeros fill the word. Then neighbours are joined: digits, pairs, fours.
	w <<= 64 - 8*uint(digits)
	w = w * (10<<8 + 1) >> 8 & 0x00ff00ff00ff00ff
	w = w * (100<<16 + 1) >> 16 & 0x0000ffff0000ffff
	w = w * (10_000<<32 + 1) >> 32
	return int(w), digits
}
