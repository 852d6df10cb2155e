package stream

import (
	"fmt"
	"strings"
	"testing"

	"peregrine/internal/testworld/seeds"
	"peregrine/jetstream/store"
)

// The window answers as a map that is searched for what is too old.
func TestIDs(t *testing.T) {
	seeds.Each(t, 50, func(t *testing.T, seed uint64) {
		r := seeds.Rand(t, seed)
		type entry struct {
			seq store.Seq
			at  int64
		}
		window := int64(1 + r.IntN(3000))
		d := IDs{window: window}
		if r.IntN(2) == 0 {
			d.hash = func(id []byte) uint64 { return uint64(len(id) + int(id[0])%3) } // collides all the time
		}
		want, now := make(map[string]entry), int64(0)
		for step := range 5000 {
			now += r.Int64N(8)
			id := fmt.Sprint(r.IntN(1000))
			if r.IntN(500) == 0 {
				id = strings.Repeat(id, 40_000) // larger than a chunk
			}
			seq, found := d.find([]byte(id), now)
			if w, ok := want[id]; found != (ok && now-w.at < window) || (found && seq != w.seq) {
				t.Fatalf("step %d: id %.20s: %d, %v, want %+v at %d", step, id, seq, found, w, now)
			}
			if !found {
				want[id] = entry{store.Seq(step), now}
				d.add([]byte(id), store.Seq(step), now)
			}
			if r.IntN(100) == 0 {
				d.expire(now, r.IntN(100))
			}
		}
		for d.expire(now+window, 100) {
		}
		if len(d.index)+len(d.clashes)+len(d.chunks) > 0 {
			t.Errorf("%d, %d, %d entries and chunks stay", len(d.index), len(d.clashes), len(d.chunks))
		}
		if _, some := d.next(); some {
			t.Error("something is still to expire")
		}
	})
}

func BenchmarkIDs(b *testing.B) {
	d := IDs{window: 1e6}
	id := []byte("0123456789abcdefghijkl")
	b.ReportAllocs()
	for i := int64(0); b.Loop(); i++ {
		for j, n := 0, i; j < 12; j++ {
			id[j] = 'a' + byte(n&15)
			n >>= 4
		}
		if _, found := d.find(id, i); found {
			b.Fatal("found")
		}
		d.add(id, store.Seq(i), i)
	}
}
