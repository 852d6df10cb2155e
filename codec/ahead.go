package codec

import (
	"encoding/binary"
	"math/bits"

	"peregrine/internal/base/machine/tokenscan"
)

// Ahead is a publish that was looked at without parsing it into a Frame: a whole canonical PUB, or an HPUB with a header block.
// All places count from the first byte of the frame.
type Ahead struct {
	Subject int // end of the subject, which begins at Start
	Reply   int // end of the reply subject; equal to Subject if there is none
	Header  int // length of the header block; 0 for a PUB
	Size    int // length of headers and payload together
	End     int // length of the frame
	sizeAt  int // start of the last token
}

// Start returns where the subject begins.
func (a *Ahead) Start() int { return len("PUB ") + min(a.Header, 1) }

// Line returns the length of the control line with its CRLF.
func (a *Ahead) Line() int { return a.End - len(crlf) - a.Size }

// Ahead looks at the frame at the start of b. It returns false, and leaves a undefined, for input that Next has to decide.
// p must be between two frames; it does not change.
func (p *Parser) Ahead(b []byte, a *Ahead) bool {
	if len(b) < len("PUB a 0\r\n\r\n") {
		return false
	}
	start := len("PUB ")
	var last int
	switch verb := binary.LittleEndian.Uint32(b); {
	case verb|word3Fold == word4Pub:
		last = a.scanShort(b)
	case verb|word4Fold == word4HPub && b[start] == ' ' && p.HeadersOK:
		start++
	default:
		return false
	}
	if last == 0 {
		last = a.scan(b, start, start > len("PUB "))
	}
	if last == 0 || last-start > p.controlLineMax() {
		return false
	}
	a.End = p.whole(b, last+len(crlf), a.Size)
	return a.End > 0
}

// shortLine is the number of bytes that scanShort may examine.
const shortLine = 32

// scanShort is scan for a PUB without a reply whose subject has less than 16 bytes. Two words cost less than the vector scan.
func (a *Ahead) scanShort(b []byte) (last int) {
	if len(b) < shortLine {
		return 0
	}
	line := (*[shortLine]byte)(b)
	subject := len("PUB ")
	marks := tokenscan.InWord(word(line[subject:]))
	if marks == 0 {
		subject += wordSize
		marks = tokenscan.InWord(word(line[subject:]))
		if marks == 0 {
			return 0
		}
	}
	subject += bits.TrailingZeros64(marks) >> 3
	if subject == len("PUB ") || line[subject] != ' ' {
		return 0
	}
	size := 0
	for last = subject + 1; last <= subject+sizeDigitsMax && line[last]-'0' <= 9; last++ {
		size = size*10 + int(line[last]-'0')
	}
	if last == subject+1 || line[last] != '\r' || line[last+1] != '\n' {
		return 0
	}
	a.Subject, a.Reply = subject, subject
	a.Header, a.Size = 0, size
	a.sizeAt = subject + 1
	return last
}

// scan reads "subject [reply ][header ]size\r\n" at b[start:], and sets all fields but End. It returns the index of the CR, or 0 if
// the arguments have another form. start is 4 at least.
func (a *Ahead) scan(b []byte, start int, headers bool) (last int) {
	subject, earlier, previous, last := tokenscan.Line(b[start:])
	subject += start
	earlier += start
	previous += start
	last += start
	if subject == start || len(b)-last < len(crlf) || b[subject] != ' ' || b[last] != '\r' || b[last+1] != '\n' {
		return 0
	}
	reply, header := previous, 0
	size := sizeBetween(b, previous, last)
	if headers {
		if earlier < subject {
			return 0
		}
		reply = earlier
		header = sizeBetween(b, earlier, previous)
		if header <= 0 {
			return 0
		}
	} else if earlier > subject {
		return 0
	}
	if reply == subject+1 || size < header {
		return 0
	}
	a.Subject, a.Reply = subject, reply
	a.Header, a.Size = header, size
	a.sizeAt = previous + 1
	return last
}

// sizeBetween is parseSize for the token between two delimiters. Up to four digits need no branch for each digit.
func sizeBetween(b []byte, before, after int) int {
	const everyByte = 0x01010101
	unused := uint(4 - (after - before - 1))
	if unused > 3 {
		return parseSize(b[before+1 : after])
	}
	// Leading zeros fill the word. A byte above 9 carries into its high bit, or has it already.
	w := (binary.LittleEndian.Uint32(b[after-4:after]) ^ '0'*everyByte) & (^uint32(0) << (8 * unused))
	if (w+(0x80-10)*everyByte|w)&(0x80*everyByte) != 0 {
		return -1
	}
	pairs := w * (10<<8 + 1) >> 8 & 0x00ff00ff
	return int(pairs * (100<<16 + 1) >> 16)
}

// Alike returns how many frames, limit at most, follow the plain PUB at the start of b and differ from it
// only in the bytes of their subjects and payloads. a describes the first frame, and so all of them.
// Their places are known in advance, so the processor checks several at the same time.
func (a *Ahead) Alike(b []byte, limit int) (n int) {
	subject, end := a.Subject, a.End
	rest := a.Line() - subject // blank, size and line end
	if rest > 8 || a.Reply > subject || a.Header > 0 || len(b) < subject+8 {
		return 0
	}
	mask := ^uint64(0) >> (64 - 8*uint(rest))
	want := word(b[subject:])
	for b = b[end:]; n < limit && len(b) >= end+8; b = b[end:] {
		if binary.LittleEndian.Uint32(b)|word3Fold != word4Pub || (word(b[subject:])^want)&mask != 0 ||
			b[end-2] != '\r' || b[end-1] != '\n' || tokenscan.End(b, len("PUB ")) != subject {
			break
		}
		n++
	}
	return n
}
