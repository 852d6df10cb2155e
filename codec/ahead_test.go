package codec

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// checkAhead makes sure that what Ahead says of a frame is what Next finds.
func checkAhead(t testing.TB, a Ahead, b []byte, f *Frame, n int) {
	t.Helper()
	if a.End == 0 {
		return
	}
	if n != a.End || max(f.HeaderLen, 0) != a.Header || f.Size != a.Size || f.Line != a.Line() ||
		string(f.Subject) != string(b[a.Start():a.Subject]) || string(f.Reply) != string(b[min(a.Subject+1, a.Reply):a.Reply]) ||
		string(f.Tail) != string(b[a.Subject+1:n]) {
		t.Fatalf("%.100q: Ahead found %+v, Next %d bytes: %+v", b, a, n, f)
	}
}

// lookAhead returns the zero value for input that Ahead does not take.
func lookAhead(p *Parser, b []byte) Ahead {
	var a Ahead
	if !p.Ahead(b, &a) {
		return Ahead{}
	}
	return a
}

// Canonical publishes of any length are recognised. They and their neighbours with one changed byte parse as in the model of the grammar.
func TestAhead(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	p := Parser{MaxPayload: 12000, HeadersOK: true}
	for range 3000 {
		line, size := "PUB "+strings.Repeat("s", 1+rng.IntN(1<<rng.IntN(9))), rng.IntN(1<<rng.IntN(15))
		if rng.IntN(2) == 0 {
			line += " " + strings.Repeat("r1"[rng.IntN(2):][:1], 1+rng.IntN(50))
		}
		if size > 0 && rng.IntN(2) == 0 {
			line = fmt.Sprintf("H%s %d", line, 1+rng.IntN(size))
		}
		line += fmt.Sprintf(" %s%d\r\n", strings.Repeat("0", rng.IntN(3)), size)
		b := []byte(line + strings.Repeat("x", size) + "\r\n" + strings.Repeat("PING\r\n", rng.IntN(2)*25))
		if known := lookAhead(&p, b).End != 0; known != (size <= 12000) {
			t.Fatalf("%q: recognised: %v", line, known)
		}
		if size > 200 { // the model is slow
			var f Frame
			fresh := p
			if n, _ := fresh.Next(b, &f); n > 0 && f.Size != size {
				t.Fatalf("%q has the size %d", line, f.Size)
			}
			continue
		}
		compare(t, p, b)
		for range 3 {
			changed := slices.Clone(b)
			changed[len(line)-1-rng.IntN(min(len(line), 1<<rng.IntN(9)))] = " \t\r\n\x00/09:x\xb1\xff"[rng.IntN(12)]
			compare(t, p, changed)
		}
	}
	for _, text := range []string{
		"PUB  a 1\r\nx", "PUB a  1\r\nx", "PUB a 1 \r\nx", "PUB a 1\r\nxy", "PUB a 1\nx", "PUB a 99999999\r\nx",
		"PUB a 1x\r\nx", "PUB a -1\r\nx",
		"PUB a \xb01\r\nx", "PUB a\t1\r\nx", "PUB a b c 1\r\nx", "HPUB a 1\r\nx", "HPUB a 0 1\r\nx", "HPUB a 2 1\r\nx", "HPUB a  1 1\r\nx",
	} {
		for _, pings := range []int{0, 5, 25} {
			if lookAhead(&p, []byte(text+"\r\n"+strings.Repeat("PING\r\n", pings))).End != 0 {
				t.Errorf("%q taken for a canonical publish", text)
			}
		}
	}
}

// TestAlike changes each byte of some frames to each interesting value. Alike must count the frames
// for which Ahead says the same as for the first one.
func TestAlike(t *testing.T) {
	p := Parser{MaxPayload: 1 << 20}
	for _, frame := range []string{"PUB a 0\r\n\r\n", "PUB orders.17 2\r\nhi\r\n", "PUB some.longer.subject.of.it 00012\r\nhello, world\r\n"} {
		b := []byte(strings.Repeat(frame, 4) + "PING\r\nPING\r\nPING\r\n")
		a := lookAhead(&p, b)
		if all, some, cut := a.Alike(b, 9), a.Alike(b, 2), a.Alike(b[:3*len(frame)-1], 9); all != 3 || some != 2 || cut != 1 {
			t.Errorf("%q: %d alike, %d with a limit of 2, %d before a cut frame", frame, all, some, cut)
		}
		for i := len(frame); i < 4*len(frame); i++ {
			old := b[i]
			for _, b[i] = range []byte(" \t\r\n\x00019xp.\xff") {
				want := 0
				for want < 3 && lookAhead(&p, b[(want+1)*len(frame):]) == a {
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
