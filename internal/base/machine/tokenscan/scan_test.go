package tokenscan

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"
)

// compare checks I1 for b.
func compare(t testing.TB, b []byte) {
	var got, want [4]int
	got[0], got[1], got[2], got[3] = Line(b)
	want[0], want[1], want[2], want[3] = portableLine(b)
	if got != want {
		t.Fatalf("%q: the tokens end at %v, but at %v in the portable scan", b, got, want)
	}
}

func TestLine(t *testing.T) {
	check := func(line string, want [4]int) {
		t.Helper()
		for _, payload := range []string{"", strings.Repeat("x y", window)} {
			var got [4]int
			got[0], got[1], got[2], got[3] = Line([]byte(line + payload))
			if got != want {
				t.Errorf("%q before %d bytes: the tokens end at %v, want %v", line, len(payload), got, want)
			}
		}
	}
	check("a 1\r\n", [4]int{1, -1, 1, 3})
	check("a bc 1\r\n", [4]int{1, 1, 4, 6})
	check("a b 1 22\r\n", [4]int{1, 3, 5, 8})
	check("a b c d e\r\n", [4]int{1, 3, 5, 7})
	check("\xff\x80!  \t", [4]int{3, 3, 4, 5})
	check(strings.Repeat("s", 200)+" r 1\r\n", [4]int{200, 200, 202, 204})
}

func TestEveryByteAtEveryPlace(t *testing.T) {
	for _, start := range []string{"", "a ", "a b ", "a b c "} {
		b := append([]byte(start), bytes.Repeat([]byte{'x'}, window+8)...)
		b[window-1] = '\r'
		for i, old := range b {
			for value := range 256 {
				b[i] = byte(value)
				compare(t, b)
			}
			b[i] = old
		}
	}
}

func TestRandomLines(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 50_000 {
		b := bytes.Repeat([]byte{'!'}, 1+rng.IntN(2*window))
		for range rng.IntN(8) {
			b[rng.IntN(len(b))] = "    \r\n\t\x00\x7f\x80\xa0"[rng.IntN(11)]
		}
		compare(t, b)
	}
}
