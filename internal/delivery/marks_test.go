package delivery

import (
	"testing"

	"peregrine/codec"
	"peregrine/internal/seams/peers"
)

func FuzzMarks(f *testing.F) {
	f.Add([]byte("workers "+markPrefix+"s"), uint64(1), uint64(2), uint64(3))
	f.Add([]byte(markPrefix+" "+markPrefix+"p00 "+markPrefix+"x"), ^uint64(0), uint64(1), uint64(0))
	f.Fuzz(func(t *testing.T, groups []byte, server, number, start uint64) {
		findMark(groups)
		var m marking
		want := peers.Position{Server: peers.ServerID(server), Number: number, Start: start}
		m.set(want)
		if got, ok := findMark(codec.Names("workers " + m.name)); !ok || got != want || !isMark(m.name) {
			t.Fatalf("%q is read as %+v, %v", m.name, got, ok)
		}
	})
}
