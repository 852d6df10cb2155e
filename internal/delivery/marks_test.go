package delivery

import (
	"testing"

	"peregrine/codec"
	"peregrine/internal/seams/peers"
)

func FuzzMarks(f *testing.F) {
	f.Add([]byte("workers "+skipName), uint64(1), uint64(2), uint64(3), true)
	f.Add([]byte(markPrefix+" "+markPrefix+"t00 "+markPrefix+"x"), ^uint64(0), uint64(1), uint64(0), false)
	f.Fuzz(func(t *testing.T, groups []byte, origin, number, term uint64, again bool) {
		found, _ := findMark(groups)
		if found != 0 {
			return
		}
		var m marking
		want := peers.IdempotencyKey{Origin: origin, Number: number, Term: term, Again: again}
		m.set(markReplay, want)
		if mark, got := findMark(codec.Names("workers " + m.name)); mark != markReplay || got != want || !isMark(m.name) {
			t.Fatalf("%q is read as %q with %+v", m.name, mark, got)
		}
	})
}
