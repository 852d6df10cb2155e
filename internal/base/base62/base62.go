package base62

import (
	"slices"
	"strings"
)

const digits = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"

// DigitsMax is the number of digits that a random uint64 fills almost evenly.
const DigitsMax = 10

// IDLength is the length of the ids that clients know from nats-server.
const IDLength = 22

// Digit returns the lowest digit of value.
func Digit(value uint64) byte { return digits[value%62] }

// Append appends the n lowest digits of value, the least significant one first.
func Append(dst []byte, n int, value uint64) []byte {
	for range n {
		dst = append(dst, Digit(value))
		value /= 62
	}
	return dst
}

// Parse returns the number that Append has written to text, which has at most DigitsMax bytes.
// ok is false if a byte is not a digit.
func Parse(text []byte) (value uint64, ok bool) {
	for _, t := range slices.Backward(text) {
		d := strings.IndexByte(digits, t)
		if d < 0 {
			return 0, false
		}
		value = value*62 + uint64(d)
	}
	return value, true
}

// Random returns n digits. It calls random once for every DigitsMax of them.
func Random(n int, random func() uint64) string {
	b := make([]byte, 0, IDLength)
	for len(b) < n {
		b = Append(b, min(DigitsMax, n-len(b)), random())
	}
	return string(b)
}
