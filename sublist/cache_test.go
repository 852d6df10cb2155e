package sublist

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"peregrine/internal/testworld/seeds"
)

func allocs(t *testing.T, what string, f func()) {
	t.Helper()
	if n := testing.AllocsPerRun(200, f); n != 0 {
		t.Errorf("%s: %v allocations", what, n)
	}
}

func TestAllocations(t *testing.T) {
	l := New[sub](Options{})
	for i := range 100 {
		_ = (&sub{id: i, subject: fmt.Sprintf("a.b.%d", i)}).insertInto(l)
		_ = (&sub{id: i, subject: "wide", loop: i % 3}).insertInto(l)
	}
	_ = (&sub{subject: "a.*.7"}).insertInto(l)
	_ = (&sub{subject: "_INBOX.me.*"}).insertInto(l)
	q := &sub{subject: "a.>", queue: "q", weight: 2}
	_ = q.insertInto(l)
	c := NewCache[sub](CacheOptions{Entries: 256})
	var r Result[sub]
	subjects := [][]byte{[]byte("a.b.7"), []byte("wide"), []byte("nobody"), []byte("a..b"), []byte(strings.Repeat("a.", 100) + "b")}
	for _, s := range subjects {
		c.Match(l, s)
		allocs(t, "hit", func() { c.Match(l, s) })
		l.Match(s, &r)
		if !raceEnabled {
			allocs(t, "uncached", func() { l.Match(s, &r) })
			allocs(t, "interest", func() { l.HasInterest(s) })
		}
	}
	// Subjects never seen before, merged or not.
	n := 0
	fresh := []byte("_INBOX.me.000000")
	next := func() {
		n++
		for i, k := 0, n; i < 6; i, k = i+1, k/10 {
			fresh[len(fresh)-1-i] = byte('0' + k%10)
		}
	}
	for range 5000 {
		next()
		c.MatchInto(l, fresh, &r)
	}
	allocs(t, "reply", func() { next(); c.MatchInto(l, fresh, &r) })
	copy(fresh, "a.b.cc.000000xxx")
	fresh = fresh[:13]
	allocs(t, "random with merge", func() { next(); c.MatchInto(l, fresh, &r) })
	// Other people's changes leave a hit free of allocations too.
	var others []*sub
	for i := range 300 {
		s := &sub{subject: fmt.Sprintf("_INBOX.other%d.*", i)}
		_ = s.insertInto(l)
		others = append(others, s)
	}
	c.Match(l, subjects[0])
	misses := coreOf(c).matches - coreOf(c).hits
	allocs(t, "hit beside churn", func() {
		s := others[0]
		others = others[1:]
		l.Remove(s.subject, "", s)
		c.Match(l, subjects[0])
	})
	if more := coreOf(c).matches - coreOf(c).hits - misses; more > 20 {
		t.Errorf("%d misses beside churn", more)
	}
}

// TestChurnKeepsCache proves I4: inboxes coming and going, literal or wildcard,
// leave the cached results of other subjects alone.
func TestChurnKeepsCache(t *testing.T) {
	l := New[sub](Options{})
	_ = (&sub{subject: "orders.new"}).insertInto(l)
	_ = (&sub{subject: "orders.*"}).insertInto(l)
	c := NewCache[sub](CacheOptions{})
	steady := [][]byte{[]byte("orders.new"), []byte("orders.old"), []byte("nobody.here")}
	for _, s := range steady {
		c.Match(l, s)
	}
	for i := range 10_000 {
		s := &sub{subject: fmt.Sprintf("_INBOX.%d.*", i)}
		if i%2 == 0 {
			s.subject = fmt.Sprintf("_INBOX.%d.%d", i, i)
		}
		_ = s.insertInto(l)
		for _, s := range steady {
			c.Match(l, s)
		}
		l.Remove(s.subject, "", s)
	}
	// Hashed counters collide now and then: one in 512, for each of two prefixes.
	misses := coreOf(c).matches - coreOf(c).hits
	if misses > coreOf(c).matches/50 {
		t.Errorf("%d misses of %d", misses, coreOf(c).matches)
	}
	if n := coreOf(c).used; n != len(steady) {
		t.Errorf("%d entries", n)
	}
}

// TestCacheBounds shows that entries and pointers stay within bounds, and that
// steady subjects survive a flood of others.
func TestCacheBounds(t *testing.T) {
	l := New[sub](Options{})
	for i := range 40 {
		_ = (&sub{id: i, subject: "f.>", loop: i % 2}).insertInto(l)
		_ = (&sub{id: i, subject: "f.*", loop: i % 3}).insertInto(l)
	}
	other := New[sub](Options{})
	c := NewCache[sub](CacheOptions{Entries: 1024, Pointers: 4000})
	steady := []byte("steady")
	_ = (&sub{subject: "steady"}).insertInto(l)
	misses := 0
	for i := range 20_000 {
		s := []byte(fmt.Sprintf("f.%d", i))
		if n := len(c.Match(l, s).Plain); n != 80 {
			t.Fatalf("%d receivers", n)
		}
		if !c.Match(other, s).Empty() {
			t.Fatal("lists mixed up")
		}
		before := coreOf(c).hits
		c.Match(l, steady)
		if coreOf(c).hits == before {
			misses++
		}
		if coreOf(c).pointers > 4000 || len(coreOf(c).lines) > 1024 {
			t.Fatalf("%d pointers, %d lines", coreOf(c).pointers, len(coreOf(c).lines))
		}
	}
	checkCache(t, c)
	if misses > 200 {
		t.Errorf("steady subject missed %d times", misses)
	}
	// A single result beyond the bound is still remembered, alone.
	big := New[sub](Options{})
	for i := range 5000 {
		_ = (&sub{id: i, subject: "big"}).insertInto(big)
	}
	first := c.Match(big, []byte("big"))
	if c.Match(big, []byte("big")) != first || coreOf(c).pointers != 5000 {
		t.Errorf("large result not kept, %d pointers", coreOf(c).pointers)
	}
	checkCache(t, c)
}

func TestPickIsWeighted(t *testing.T) {
	r := seeds.Rand(t, 1)
	l := New[sub](Options{})
	weights := []int32{1, 5, 2, 0}
	for i, w := range weights {
		_ = l.Insert("q", "g", 0, w, &sub{id: i})
	}
	var res Result[sub]
	l.Match([]byte("q"), &res)
	g := &res.Groups[0]
	counts := make([]int, len(weights))
	const n = 90_000
	for range n {
		counts[g.Members[g.Pick(r.Uint64())].id]++
	}
	for i, w := range weights {
		want := n * int(max(w, 1)) / 9
		if counts[i] < want*9/10 || counts[i] > want*11/10 {
			t.Errorf("member of weight %d picked %d times of %d", w, counts[i], n)
		}
	}
}

// TestCacheSize: subjects that come again and again all find room, those that come once
// leave the cache as small as it is.
func TestCacheSize(t *testing.T) {
	l := New[sub](Options{})
	if err := l.Insert("a.*", "", 0, 1, &sub{}); err != nil {
		t.Fatal(err)
	}
	var scratch Result[sub]
	once, again := NewCache[sub](CacheOptions{}), NewCache[sub](CacheOptions{})
	for i := range 100_000 {
		once.MatchInto(l, fmt.Appendf(nil, "a.%d", i), &scratch)
		again.MatchInto(l, fmt.Appendf(nil, "a.%d", i%12_000), &scratch)
	}
	if len(coreOf(once).lines) != provenEntries || len(coreOf(again).lines) <= provenEntries {
		t.Errorf("%d lines for subjects that come once, %d for those that come again", len(coreOf(once).lines), len(coreOf(again).lines))
	}
	for c, want := range map[*Cache[sub]]int{again: FetchMax, NewCache[sub](CacheOptions{}): 0} {
		asked := 0
		c.Fetch(l, 2*FetchMax, func(i int) []byte { asked++; return fmt.Appendf(nil, "a.%d", i) })
		if asked != want {
			t.Errorf("a cache of %d lines fetches %d subjects, want %d", len(coreOf(c).lines), asked, want)
		}
	}
	stored, last := 0, windowMatches
	for i := 100_000 - last; i < 100_000; i++ {
		if once.Known(l, fmt.Appendf(nil, "a.%d", i)) != nil {
			stored++
		}
	}
	if stored == 0 || stored > last/4 {
		t.Errorf("%d of the last %d subjects that come once are stored", stored, last)
	}
}

// TestCacheGrowsElsewhere: a cache goes on with its lines until another goroutine has
// allocated more.
func TestCacheGrowsElsewhere(t *testing.T) {
	l := New[sub](Options{})
	if err := l.Insert("a.*", "", 0, 1, &sub{}); err != nil {
		t.Fatal(err)
	}
	var asked []func()
	c := NewCache[sub](CacheOptions{Go: func(f func()) { asked = append(asked, f) }})
	match := func() {
		for range 2 {
			for i := range asideEntries {
				if r := c.Match(l, fmt.Appendf(nil, "a.%d", i)); len(r.Plain) != 1 {
					t.Fatalf("%d receivers", len(r.Plain))
				}
			}
		}
	}
	if match(); len(asked) != 1 || len(coreOf(c).lines) != asideEntries/2 {
		t.Fatalf("%d lines, memory was asked for %d times", len(coreOf(c).lines), len(asked))
	}
	asked[0]()
	if match(); len(coreOf(c).lines) != asideEntries {
		t.Errorf("%d lines after the memory was there", len(coreOf(c).lines))
	}
	checkCache(t, c)
}

// TestCacheTellsSubjectsApart: subjects of every length that differ in one byte, at any
// place, have lines of their own.
func TestCacheTellsSubjectsApart(t *testing.T) {
	l := New[sub](Options{})
	c := NewCache[sub](CacheOptions{})
	for n := 1; n <= longestKey+1; n += 1 + n/40 {
		base := bytes.Repeat([]byte("a"), n)
		plain := &sub{}
		if err := l.Insert(string(base), "", 0, 1, plain); err != nil {
			t.Fatal(err)
		}
		for at := range n {
			other := bytes.Clone(base)
			other[at] = 'b'
			for range 2 {
				if r := c.Match(l, base); len(r.Plain) != 1 || r.Plain[0] != plain {
					t.Fatalf("%d bytes: %d receivers, not 1", n, len(r.Plain))
				}
				if r := c.Match(l, other); !r.Empty() {
					t.Fatalf("%d bytes, another one at %d: found the receiver of the first", n, at)
				}
			}
		}
		c.Sweep(1 << 20) // puts subjects together
	}
}

// Subjects that differ only in their last digits all get a line, whatever seed the cache has. Otherwise
// one start of a server in some would be much slower than the others.
func TestCacheKeepsSubjectsThatReturn(t *testing.T) {
	l := New[sub](Options{})
	fill(t, l, []string{"orders.*"})
	(*list)(l.core).salt = 1 // otherwise it depends on the tests before
	var subjects [][]byte
	for i := range 100 {
		subjects = append(subjects, fmt.Appendf(nil, "orders.%03d", i))
	}
	for seed := range uint64(300) {
		c := NewCache[sub](CacheOptions{})
		coreOf(c).start()
		coreOf(c).seed = rand.New(rand.NewPCG(seed, 1)).Uint64()
		var scratch Result[sub]
		for range 100 {
			for _, s := range subjects {
				c.MatchInto(l, s, &scratch)
			}
		}
		unknown := 0
		for _, s := range subjects {
			if c.Known(l, s) == nil {
				unknown++
			}
		}
		if unknown > 3 { // a group may be crowded by chance
			t.Errorf("seed %d: %d of %d subjects have no line in a cache of %d", seed, unknown, len(subjects), len(coreOf(c).lines))
		}
	}
}
