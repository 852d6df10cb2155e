package progress

import (
	"strings"
	"testing"

	"peregrine/jetstream/internal/state/bookmark"
)

func TestParseGap(t *testing.T) {
	for text, want := range map[string]Gap{"2 4 3": {2, 4, 3}, "2 4 1": {2, 4, 1}, "2 4 4": {}, "2 4 0": {}, "4 2 1": {}, "2 4": {}, "": {}} {
		if got := ParseGap([]byte(text)); got != want {
			t.Errorf("%q is %v", text, got)
		}
	}
}

// A record says when it forgets what was copied.
func TestOverflow(t *testing.T) {
	span := func(letter string) Span { return Span{Filters: []string{strings.Repeat(letter, storedMax/2)}, Last: 1} }
	var spans, claims State
	var list []Claim
	for i, letter := range []string{"a", "b"} {
		spans.Add(span(letter))
		list = append(list, Claim{Bookmark: bookmark.Bookmark{Seq: 1, Time: 1}, Spans: []Span{span(letter)}})
		claims.SetClaims(list)
		if want := i > 0; spans.Overflowed != want || claims.Overflowed != want {
			t.Errorf("with %s: %v and %v", letter, spans.Overflowed, claims.Overflowed)
		}
	}
}
