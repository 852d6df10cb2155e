package codec

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// checkAhead makes sure that what Ahead says of a frame is what Next finds.
func checkAhead(t testing.TB, a Ahead, b []byte, f *Frame, n int) {
	t.Helper()
	if a.End == 0 {
		return
	}
	if n != a.End || f.Op != OpPub || f.Reply != nil || f.Size != a.Size ||
		string(f.Subject) != string(b[AheadSubject:a.Subject]) || string(f.Tail) != string(b[a.Subject+1:n]) {
		t.Fatalf("%.100q: Ahead found %+v, Next %d bytes: %+v", b, a, n, f)
	}
}

// TestAhead: plain publishes are recognised, others are left to Next. The corpus of the
// parser's tests says more about the others.
func TestAhead(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	p := Parser{MaxPayload: 5000}
	for range 5000 {
		subject, size := strings.Repeat("s", 1+rng.IntN(40)), rng.IntN(1<<rng.IntN(13))
		zeros := strings.Repeat("0", rng.IntN(3))
		b := fmt.Appendf(nil, "PUB %s %s%d\r\n%s\r\nPING\r\n", subject, zeros, size, strings.Repeat("x", size))
		a := p.Ahead(b)
		if known := a.End != 0; known != (size <= 5000) {
			t.Fatalf("%.60q: recognised: %v", b, known)
		}
		if a.End != 0 {
			var f Frame
			n, err := p.Next(b, &f)
			if err != nil {
				t.Fatal(err)
			}
			checkAhead(t, a, b, &f, n)
		}
	}
	for _, text := range []string{
		"PUB a b 1\r\nx\r\nPING\r\n", "PUB  a 1\r\nx\r\nPING\r\n", "PUB a 1 \r\nx\r\nPING\r\n", "PUB a 1\r\nxy\r\nPING\r\n",
		"PUB a 1\nx\r\nPING\r\n",
		"PUB a 99999999\r\nx\r\n", "PUB a 1x\r\nx\r\nPING\r\n", "PUB a -1\r\nx\r\nPING\r\n", "PUB a \xb01\r\nx\r\nPING\r\n",
		"PUB a\t1\r\nx\r\nPING\r\n",
	} {
		if a := p.Ahead([]byte(text)); a.End != 0 {
			t.Errorf("%q taken for a plain publish", text)
		}
	}
}

// TestAlike changes each byte of some frames to each interesting value. Alike must count the frames
// for which Ahead says the same as for the first one.
func TestAlike(t *testing.T) {
	p := Parser{MaxPayload: 1 << 20}
	for _, frame := range []string{"PUB a 0\r\n\r\n", "PUB orders.17 2\r\nhi\r\n", "PUB some.longer.subject.of.it 00012\r\nhello, world\r\n"} {
		b := []byte(strings.Repeat(frame, 4) + "PING\r\nPING\r\nPING\r\n")
		a := p.Ahead(b)
		if all, some, cut := a.Alike(b, 9), a.Alike(b, 2), a.Alike(b[:3*len(frame)-1], 9); all != 3 || some != 2 || cut != 1 {
			t.Errorf("%q: %d alike, %d with a limit of 2, %d before a cut frame", frame, all, some, cut)
		}
		for i := len(frame); i < 4*len(frame); i++ {
			old := b[i]
			for _, b[i] = range []byte(" \t\r\n\x00019xp.\xff") {
				want := 0
				for want < 3 && p.Ahead(b[(want+1)*len(frame):]) == a {
					want++
				}
				if got := a.Alike(b, 9); got != want {
					t.Fatalf("%q: %d frames are alike, want %d", b, got, want)
				}
			}
			b[i] = old
		}
	}
}
