package timewheel

import (
	"bytes"
	"cmp"
	"flag"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
)

var seedFlag = flag.Uint64("seed", 0, "seed of random tests, 0 for a few fixed ones")

// The wheel answers as a list that is searched each time (I1, I2).
func TestAgainstList(t *testing.T) {
	seeds := []uint64{1, 2, 3, 4}
	if *seedFlag != 0 {
		seeds = []uint64{*seedFlag}
	}
	for _, seed := range seeds {
		t.Logf("seed %d", seed)
		r := rand.New(rand.NewPCG(seed, 3))
		var w Wheel
		model := map[uint64]int64{}
		now, seq := int64(1e18), uint64(0)
		for step := range 5000 {
			switch r.IntN(5) {
			case 0, 1:
				seq++
				spread := []int64{1e6, 1e9, 60e9, 1e13}[r.IntN(4)]
				model[seq] = now - 5e8 + r.Int64N(spread)
				w.Add(seq, model[seq])
			case 2:
				n := 1 + r.Uint64N(seq+1)
				deadline, there := model[n]
				if w.Remove(n, deadline) != there {
					t.Fatalf("seed %d step %d: remove %d", seed, step, n)
				}
				delete(model, n)
			case 4:
				first := 1 + r.Uint64N(seq+1)
				last := first + r.Uint64N(3)
				w.Forget(first, last)
				for n := first; n <= last; n++ {
					delete(model, n)
				}
			case 3:
				now += r.Int64N([]int64{1e6, 2e9, 1e11}[r.IntN(3)])
				var got, want []Entry
				due := w.Due(now)
				w.ExpireSome(now, len(model)+1, func(e Entry) { got = append(got, e) })
				for n, deadline := range model {
					if deadline <= now {
						want = append(want, Entry{n, deadline})
						delete(model, n)
					}
				}
				slices.SortFunc(want, func(a, b Entry) int {
					return cmp.Or(cmp.Compare(a.Deadline, b.Deadline), cmp.Compare(a.Seq, b.Seq))
				})
				if !slices.Equal(got, want) || due != (len(want) > 0) {
					t.Fatalf("seed %d step %d: got %v, due %v, want %v", seed, step, got, due, want)
				}
			}
			next, some := w.Next()
			if some != (len(model) > 0) || w.Len() != len(model) {
				t.Fatalf("seed %d step %d: %d entries, want %d", seed, step, w.Len(), len(model))
			}
			for _, deadline := range model {
				if deadline < next {
					t.Fatalf("seed %d step %d: next %d is after %d", seed, step, next, deadline)
				}
			}
		}
		b := w.Append(nil)
		again, rest, err := Decode(append(b, 7))
		if err != nil || len(rest) != 1 || !bytes.Equal(again.Append(nil), b) {
			t.Fatalf("seed %d: decode: %v", seed, err)
		}
	}
}

// A message with a deadline needs little memory in the wheel.
func TestMemory(t *testing.T) {
	const n, most = 200_000, 24
	heap := func() uint64 {
		runtime.GC()
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	for what, spread := range map[string]int64{"the same second": 1e9, "an hour": 3600e9} {
		var w Wheel
		before := heap()
		for i := range uint64(n) {
			w.Add(i+1, 1e18+int64(i)*spread/n)
		}
		if each := float64(heap()-before) / n; each > most {
			t.Errorf("deadlines within %s: %.1f bytes for each entry, want at most %d", what, each, most)
		}
		runtime.KeepAlive(&w)
	}
}

// Many entries that are due at once expire in parts, and a clone keeps all of them meanwhile.
func TestExpireSomeBesideAClone(t *testing.T) {
	const entries, part = 5000, 300
	var w Wheel
	for seq := range uint64(entries) {
		w.Add(seq+1, int64(seq%7)*tick/2)
	}
	w.Add(entries+1, 100*tick)
	want, clone := w.Append(nil), w.Clone()
	w.Remove(8, 0)
	w.Add(8, 0)
	w.Forget(9, 9)
	seen := map[uint64]bool{9: true}
	for more := true; more; {
		before := len(seen)
		more = w.ExpireSome(10*tick, part, func(e Entry) { seen[e.Seq] = true })
		if n := len(seen) - before; n > part || more && n < part {
			t.Fatalf("%d entries in one part, more: %t", n, more)
		}
	}
	if next, _ := w.Next(); len(seen) != entries || w.Len() != 1 || next > 100*tick {
		t.Errorf("%d expired, %d left, next at %d", len(seen), w.Len(), next)
	}
	w.Add(entries+2, 0)
	if string(clone.Append(nil)) != string(want) {
		t.Error("the clone has changed")
	}
}

func FuzzDecode(f *testing.F) {
	var w Wheel
	w.Add(5, 100)
	w.Add(9, -4)
	f.Add(w.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		w, _, err := Decode(b)
		if err != nil {
			return
		}
		again, _, err := Decode(w.Append(nil))
		if err != nil || again.Len() != w.Len() {
			t.Fatalf("decode again: %v", err)
		}
	})
}
