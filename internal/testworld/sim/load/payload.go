package load

import (
	"bytes"
	"fmt"
	"strconv"

	"peregrine/internal/testworld/sim/virtual"
)

const (
	numberBytes = 8 // a payload begins with its number, in decimal digits
	payloadMax  = 300 << 10
)

// payload returns the content of the message with a number.
func (l *Load) payload(number, size int) []byte {
	b := fmt.Appendf(make([]byte, 0, size), "%0*d", numberBytes, number)
	return append(b, l.fill(number, size)...)
}

func (l *Load) fill(number, size int) []byte {
	from := number * 61 % payloadMax
	return l.filler[from : from+size-numberBytes]
}

// numberOf returns the number of a payload, or 0 if payload has not made it.
func (l *Load) numberOf(payload []byte) int {
	if len(payload) < numberBytes || len(payload) > payloadMax {
		return 0
	}
	number, err := strconv.Atoi(string(payload[:numberBytes]))
	if err != nil || number < 0 || !bytes.Equal(payload[numberBytes:], l.fill(number, len(payload))) {
		return 0
	}
	return number
}

// drawSize returns the size of a payload. With large, some are written past the log.
func drawSize(r virtual.Random, large bool) int {
	switch n := r.IntN(1000); {
	case n < 8 && large:
		return r.Between(30<<10, payloadMax)
	case n < 60:
		return r.Between(1<<10, 8<<10)
	}
	return r.Between(numberBytes, 300)
}
