package subjectindex

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// shape checks I3 below n, and returns the depth and the memory.
func shape(t *testing.T, n *node[int], root bool) (depth, bytes int) {
	if n.children == nil && len(n.values) == 0 && !root {
		t.Fatal("an empty leaf")
	}
	bytes = n.bytes()
	for i, child := range n.children {
		d, b := shape(t, child, false)
		if i > 0 && d != depth {
			t.Fatalf("depths %d and %d", d, depth)
		}
		depth, bytes = d, bytes+b
	}
	return depth + 1, bytes
}

func randomSubject(r *rand.Rand, wild bool) string {
	tokens := make([]string, 1+r.IntN(4))
	for i := range tokens {
		switch n := r.IntN(1000); {
		case wild && n < 500:
			tokens[i] = "*"
		case wild && n < 650 && i == len(tokens)-1:
			tokens[i] = ">"
		case n == 999:
			tokens[i] = strings.Repeat("long", 3000)
		case n%3 == 0:
			tokens[i] = []string{"", "\x00", "\xff", "\xff\xff", "a", "a\x00", "a-", "*x", "customer", "customers"}[r.IntN(10)]
		default:
			tokens[i] = fmt.Sprint(r.IntN(120))
		}
	}
	return strings.Join(tokens, ".")
}

func compare(t *testing.T, r *rand.Rand, x *Index[int], model map[string]int) {
	if _, bytes := shape(t, x.root, true); bytes != x.Bytes() || x.Len() != len(model) {
		t.Fatalf("%d subjects in %d bytes, want %d in %d", x.Len(), x.Bytes(), len(model), bytes)
	}
	all := slices.Sorted(maps.Keys(model))
	for range 12 {
		pattern := randomSubject(r, true)
		var got []string
		x.Search(pattern, func() bool { return true }, func(subject string, v *int) bool {
			if *v != model[subject] {
				t.Fatalf("value of %q", subject)
			}
			got = append(got, strings.Clone(subject))
			return true
		})
		want := slices.DeleteFunc(slices.Clone(all), func(s string) bool { return !Matches(pattern, s) })
		if !slices.Equal(got, want) || (x.Covers(pattern) && len(want) < len(all)) {
			t.Fatalf("%.80q: %d subjects, want %d of %d; covers: %v", pattern, len(got), len(want), len(all), x.Covers(pattern))
		}
	}
}

// The index grows to three levels, and is emptied at random or from one end.
func TestAgainstMap(t *testing.T) {
	for seed := range uint64(3) {
		t.Logf("seed %d", seed)
		r := rand.New(rand.NewPCG(seed, 1))
		var x Index[int]
		model := map[string]int{}
		for i := range 12_000 {
			s := randomSubject(r, false)
			v := x.InsertString(s)
			if *v != model[s] {
				t.Fatalf("%.80q has %d, want %d", s, *v, model[s])
			}
			*v, model[s] = i, i
			if i%3000 == 0 {
				compare(t, r, &x, model)
			}
		}
		if depth, _ := shape(t, x.root, true); depth < 3 {
			t.Fatalf("depth %d", depth)
		}
		order := slices.Sorted(maps.Keys(model))
		if seed == 1 {
			slices.Reverse(order)
		} else if seed == 2 {
			r.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
		}
		for i, s := range order {
			if v := x.FindString(s); v == nil || *v != model[s] || !x.Delete(s) || x.Delete(s) {
				t.Fatalf("delete %.80q", s)
			}
			delete(model, s)
			if i%2000 == 0 || len(model) < 20 {
				compare(t, r, &x, model)
			}
		}
		if x.root.children != nil {
			t.Fatal("an empty index has an inner node")
		}
	}
}

func TestCoversFollowsChanges(t *testing.T) {
	var x Index[int]
	for i := range 500 {
		x.InsertString(fmt.Sprint("kv.", i))
	}
	for _, other := range []string{"a", "kv.", "z"} {
		before := x.Covers("kv.>")
		x.InsertString(other)
		with := x.Covers("kv.>")
		x.Delete(other)
		if !before || with || !x.Covers("kv.>") {
			t.Errorf("%q: covers %v before, %v with it, %v after", other, before, with, x.Covers("kv.>"))
		}
	}
}

// I2
func TestSearchSkips(t *testing.T) {
	var x Index[int]
	for i := range 20_000 {
		x.InsertString(fmt.Sprintf("S.r%d.t%d", i%20, i/20))
	}
	for pattern, most := range map[string]int{"S.*.t7": 10 * 20, "S.r7.>": 1050, "S.r7.t7": 12, "T.>": 2, "*.x.*": 4} {
		steps := 0
		x.Search(pattern, func() bool { steps++; return true }, func(string, *int) bool { return true })
		if steps > most {
			t.Errorf("%s: %d steps, want at most %d", pattern, steps, most)
		}
	}
}

// A work queue adds and deletes the same subjects all the time.
func TestSteadyUseDoesNotAllocate(t *testing.T) {
	var x Index[[3]uint64]
	if n := testing.AllocsPerRun(100, func() {
		x.InsertString("orders.eu.17")
		x.InsertString("orders.us.18")
		x.Covers("orders.>")
		x.Search("*.us.*", func() bool { return true }, func(string, *[3]uint64) bool { return true })
		x.Delete("orders.eu.17")
		x.Delete("orders.us.18")
	}); n != 0 {
		t.Fatalf("%v allocations", n)
	}
}

func TestMemoryPerSubject(t *testing.T) {
	const n = 100_000
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	r := rand.New(rand.NewPCG(1, 1))
	f := func(most int, subject func(i int) string) {
		t.Helper()
		var x Index[[3]uint64]
		before := heap()
		for i := range n {
			x.InsertString(subject(i))
		}
		used := heap() - before
		t.Logf("%s: %d bytes, %d counted", subject(n), used/n, x.Bytes()/n)
		if used > most*n || x.Bytes() < used/10*9 || x.Bytes() > used/10*11 {
			t.Errorf("want at most %d bytes, and a count within a tenth", most)
		}
	}
	f(45, func(i int) string { return fmt.Sprint("$KV.bucket.key-", i) })
	f(80, func(int) string { return fmt.Sprintf("orders.%016x%016x", r.Uint64(), r.Uint64()) })
}

func BenchmarkFind(b *testing.B) {
	for _, n := range []int{1, 1 << 10, 1 << 20} {
		b.Run(fmt.Sprint("subjects=", n), func(b *testing.B) {
			var x Index[[3]uint64]
			subjects := make([][]byte, n)
			for i := range subjects {
				subjects[i] = fmt.Appendf(nil, "orders.%d", i)
				x.Insert(subjects[i])
			}
			for i := 0; b.Loop(); i++ {
				x.Find(subjects[i*7919&(n-1)])
			}
		})
	}
}

func naive(pattern, subject string) bool {
	p, s := strings.Split(pattern, "."), strings.Split(subject, ".")
	for i, token := range p {
		if token == ">" && i == len(p)-1 {
			return i < len(s) && (i < len(s)-1 || s[i] != "")
		}
		if i >= len(s) || (token != "*" && token != s[i]) || (token == "*" && s[i] == "") {
			return false
		}
	}
	return len(p) == len(s)
}

func FuzzMatches(f *testing.F) {
	f.Add("a.*.>", "a.b.c")
	f.Add("*", "")
	f.Add("a..b", "a..b")
	f.Fuzz(func(t *testing.T, pattern, subject string) {
		want := naive(pattern, subject)
		if got := Matches(pattern, subject); got != want {
			t.Fatalf("match %q %q: got %v want %v", pattern, subject, got, want)
		}
		var x Index[int]
		x.Insert([]byte(subject))
		x.Insert([]byte(subject + ".x"))
		found := false
		x.Search(pattern, func() bool { return true }, func(s string, _ *int) bool {
			found = found || s == subject
			return true
		})
		if found != want {
			t.Fatalf("search %q for %q: got %v", pattern, subject, found)
		}
	})
}
