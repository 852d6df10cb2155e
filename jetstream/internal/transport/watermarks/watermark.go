package watermarks

import (
	"bytes"
	"strconv"
	"time"

	"peregrine/codec"
)

// A Watermark is what a replica must have before it answers a get. Its times are those of Table.Now, and 0 is "never". The
// zero value needs nothing.
type Watermark struct {
	Seq     uint64        // the highest acknowledged sequence
	Acked   time.Duration // no publish was acknowledged later
	Changed time.Duration // no other write was acknowledged later
}

// After returns the part of the watermark that is left for a replica with all writes up to a time.
func (n Watermark) After(verified time.Duration) Watermark {
	if n.Acked <= verified {
		n.Seq = 0
		n.Acked = 0
	}
	if n.Changed <= verified {
		n.Changed = 0
	}
	return n
}

const (
	watermarkKey  = "Peregrine-Written"
	watermarkHead = "NATS/1.0\r\n" + watermarkKey + ": "
	// ageShare makes an age shorter by this fraction, which covers clocks that run at different speeds.
	ageShare = 64
)

// appendWatermark appends a header block with a watermark and the lines of header, which may be empty.
func appendWatermark(dst, header []byte, n Watermark, now time.Duration) []byte {
	dst = strconv.AppendUint(append(dst, watermarkHead...), n.Seq, 10)
	for _, at := range [...]time.Duration{n.Acked, n.Changed} {
		var age int64
		if at != 0 {
			age = max(now-at, 0).Microseconds() + 1
		}
		dst = strconv.AppendInt(append(dst, ' '), age, 10)
	}
	return appendLines(dst, header)
}

// appendLines ends the first line of a header block, and appends the lines of header, which may be empty.
func appendLines(dst, header []byte) []byte {
	if _, lines, _ := bytes.Cut(header, []byte("\r\n")); len(lines) > 0 {
		return append(append(dst, "\r\n"...), lines...)
	}
	return codec.AppendHeaderEnd(append(dst, "\r\n"...))
}

// OnlyOwnHeader reports whether a header block has a watermark or a witness, and no other line.
func OnlyOwnHeader(header []byte) bool {
	return (bytes.HasPrefix(header, []byte(watermarkHead)) || bytes.HasPrefix(header, []byte(witnessHead))) &&
		bytes.Count(header, []byte{'\n'}) == 3
}

// ParseWatermark returns the watermark of a get that has come from another server at the time now. Without a valid watermark, ok is
// false, and the get needs all writes so far.
func ParseWatermark(header []byte, now time.Duration) (_ Watermark, ok bool) {
	numbers, ok := cutNumbers(header, watermarkHead)
	if !ok {
		return Watermark{Changed: now}, false
	}
	return Watermark{numbers[0], timeOf(numbers[1], now), timeOf(numbers[2], now)}, true
}

// timeOf returns the time for an age in a watermark. The way of the get only makes that time later than the true one.
func timeOf(age uint64, now time.Duration) time.Duration {
	if age == 0 {
		return 0
	}
	age--
	if age -= age / ageShare; age >= uint64(now.Microseconds()) {
		return 1 // before this server's start
	}
	return now - time.Duration(age)*time.Microsecond
}

// cutNumber reads the decimal digits at the beginning of b, at most 20. A number beyond 64 bits wraps around.
func cutNumber(b []byte) (n uint64, rest []byte) {
	i := 0
	for ; i < min(len(b), 20) && '0' <= b[i] && b[i] <= '9'; i++ {
		n = n*10 + uint64(b[i]-'0')
	}
	return n, b[i:]
}

// cutNumbers reads the three numbers in the first line of a header block that begins with head.
func cutNumbers(header []byte, head string) (numbers [3]uint64, ok bool) {
	rest, ok := bytes.CutPrefix(header, []byte(head))
	if !ok {
		return numbers, false
	}
	for i, end := range [...]byte{' ', ' ', '\r'} {
		if numbers[i], rest = cutNumber(rest); len(rest) == 0 || rest[0] != end {
			return numbers, false
		}
		rest = rest[1:]
	}
	return numbers, true
}
