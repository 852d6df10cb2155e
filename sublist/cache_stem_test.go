package sublist

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unsafe"
	"weak"

	"peregrine/internal/testworld/seeds"
)

// TestStems compares the cache with a search in the list, for subjects that mostly come
// once, while subscriptions change.
func TestStems(t *testing.T) {
	r := seeds.Rand(t, 1)
	l, c := New[sub](Options{}), NewCache[sub](CacheOptions{Entries: 64})
	patterns := []string{"a.b.*", "a.b.>", "a.>", "a.*.>", "*.b.*", ">", "a.b.*.c", "a.b.c.>", "a.b.c", "a.b.c.d", "a.*.c", "x.y.*",
		"x.y.>", "*.*.c", "a.b"}
	var there []*sub
	var scratch, want Result[sub]
	stems, siblings, n := 0, 0, 0
	for range 30_000 {
		if r.IntN(20) == 0 {
			if i := r.IntN(4); i < len(there) {
				l.Remove(there[i].subject, "", there[i])
				there = slices.Delete(there, i, i+1)
			} else {
				s := &sub{subject: patterns[r.IntN(len(patterns))]}
				if err := s.insertInto(l); err != nil {
					t.Fatal(err)
				}
				there = append(there, s)
			}
		}
		tokens := []string{string("ax"[r.IntN(2)]), string("by"[r.IntN(2)])}
		for range r.IntN(4) {
			n++
			tokens = append(tokens, []string{"c", "d", fmt.Sprint(n), ""}[min(r.IntN(12), 3)%4])
		}
		if r.IntN(2) == 0 && len(tokens) > 2 {
			tokens[len(tokens)-1] = fmt.Sprint(n)
		}
		subject := []byte(strings.Join(tokens, "."))
		before := coreOf(c).strays
		got := c.MatchInto(l, subject, &scratch)
		if coreOf(c).strays > before {
			stems++
		}
		l.Match(subject, &want)
		if !slices.Equal(sorted(got.Plain), sorted(want.Plain)) {
			t.Fatalf("%s among %d subscriptions: %d receivers instead of %d", subject, len(there), len(got.Plain), len(want.Plain))
		}
		if g := c.Siblings(l, []byte("a.b.first")); g.Has(subject) {
			siblings++
			if !slices.Equal(sorted(g.Result.Plain), sorted(want.Plain)) {
				t.Fatalf("sibling %s: %d receivers instead of %d", subject, len(g.Result.Plain), len(want.Plain))
			}
		}
	}
	if stems < 1000 || siblings < 20 {
		t.Errorf("stems were asked %d times, and %d subjects were siblings", stems, siblings)
	}
}

func sorted(list []*sub) []string {
	var out []string
	for _, s := range list {
		out = append(out, fmt.Sprintf("%p", s))
	}
	slices.Sort(out)
	return out
}

// TestStemsSpareLines: subjects that come once take few lines.
func TestStemsSpareLines(t *testing.T) {
	l, c := New[sub](Options{}), NewCache[sub](CacheOptions{})
	if err := l.Insert("_INBOX.me.*", "", 0, 1, &sub{}); err != nil {
		t.Fatal(err)
	}
	var scratch Result[sub]
	const n = 10_000
	for i := range n {
		if r := c.MatchInto(l, fmt.Appendf(nil, "_INBOX.me.%d", i), &scratch); len(r.Plain) != 1 {
			t.Fatalf("%d receivers", len(r.Plain))
		}
	}
	if coreOf(c).used > n/stemSample+1 {
		t.Errorf("%d lines for %d subjects", coreOf(c).used, n)
	}
}

// TestFamilies does the same for longer subjects, in runs with one beginning.
func TestFamilies(t *testing.T) {
	r := seeds.Rand(t, 1)
	l, c := New[sub](Options{}), NewCache[sub](CacheOptions{Entries: 64})
	draw := func(n int, from ...string) (tokens []string) {
		for range n {
			tokens = append(tokens, from[r.IntN(len(from))])
		}
		return tokens
	}
	var there []*sub
	var scratch, want Result[sub]
	related := 0
	for range 1500 {
		if len(there) > r.IntN(5) {
			l.Remove(there[0].subject, "", there[0])
			there = there[1:]
		}
		pattern := slices.Concat(draw(2+r.IntN(2), "a", "a", "a", "b", "*"), draw(r.IntN(3), "*", "*", "*", "b"), draw(1, "*", "*", ">", "a"))
		there = append(there, &sub{subject: strings.Join(pattern, ".")})
		if err := there[len(there)-1].insertInto(l); err != nil {
			t.Fatal(err)
		}
		begin := draw(3, "a", "a", "a", "b")
		for i := range 40 {
			subject := strings.Join(slices.Concat(begin, draw(1+r.IntN(3), "a", "b", fmt.Sprint(i))), ".")
			got := c.MatchInto(l, []byte(subject), &scratch)
			if g := &coreOf(c).family; unsafe.Pointer(got) == unsafe.Pointer(g.res) && g.seen == (*list)(l.core).changes.of(subject[0]).Load() {
				related++
			}
			l.Match([]byte(subject), &want)
			if !slices.Equal(sorted(got.Plain), sorted(want.Plain)) {
				t.Fatalf("%s: %d receivers instead of %d", subject, len(got.Plain), len(want.Plain))
			}
		}
	}
	if related < 500 {
		t.Errorf("%d subjects had the result of a family", related)
	}
}

// A stem or a family that nobody asks for again must not keep an ended subscriber, and with it a closed connection.
func TestSweepReleasesSubscribersOfStems(t *testing.T) {
	for pattern, format := range map[string]string{"inbox.client.*": "inbox.client.%d", "ack.of.stream.*.*": "ack.of.stream.%d.1"} {
		l, c, s := New[sub](Options{}), NewCache[sub](CacheOptions{}), &sub{subject: pattern}
		if err := s.insertInto(l); err != nil {
			t.Fatal(err)
		}
		for i := range 4 * stemSample {
			c.MatchInto(l, fmt.Appendf(nil, format, i), new(Result[sub]))
		}
		ended := weak.Make(s)
		l.Remove(pattern, "", s)
		c.Sweep(math.MaxInt)
		runtime.GC()
		if ended.Value() != nil {
			t.Errorf("the subscriber of %s is kept", pattern)
		}
		runtime.KeepAlive(c)
	}
}

// In a cluster, each acknowledgement has a new subject and matches two patterns.
func TestFamilyOfTwoPatternsNeedsFewLines(t *testing.T) {
	l := New[sub](Options{})
	c := NewCache[sub](CacheOptions{})
	for _, pattern := range []string{"ack.of.stream.*.*", "ack.of.stream.*.>"} {
		if err := (&sub{subject: pattern}).insertInto(l); err != nil {
			t.Fatal(err)
		}
	}
	const n = 1000
	for i := range n {
		if r := c.MatchInto(l, fmt.Appendf(nil, "ack.of.stream.%d.1", i), new(Result[sub])); len(r.Plain) != 2 {
			t.Fatalf("%d receivers", len(r.Plain))
		}
	}
	if used := coreOf(c).used; used > n/stemSample+2 {
		t.Errorf("%d lines for %d subjects", used, n)
	}
}
