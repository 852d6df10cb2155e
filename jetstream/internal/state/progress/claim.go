package progress

import (
	"cmp"
	"slices"

	"peregrine/jetstream/internal/state/bookmark"
)

// A Claim is what another source has copied from the same place. The origin may have been created again or have gone back since,
// and the bookmark of one source proves nothing about the spans of another. So each claim has its own identity and bookmark,
// and counts only after the origin has confirmed both.
type Claim struct {
	Identity string            `json:"identity,omitempty"`
	Bookmark bookmark.Bookmark `json:"bookmark"`
	Spans    []Span            `json:"spans"`
}

// Cut returns the part of the claim up to a sequence.
func (c Claim) Cut(kept uint64) Claim {
	c.Bookmark.Seq = min(c.Bookmark.Seq, kept)
	c.Spans = slices.Clone(c.Spans)
	for i := range c.Spans {
		c.Spans[i].Last = min(c.Spans[i].Last, c.Bookmark.Seq)
	}
	c.Spans = slices.DeleteFunc(c.Spans, func(s Span) bool { return s.Last < max(s.Start.Seq, 1) })
	return c
}

// Fits reports whether the claim may belong to the stream with an identity. A former mirror knows none, and has only its bookmark.
func (c Claim) Fits(identity string) bool { return c.Identity == "" || c.Identity == identity }

func (c Claim) equal(o Claim) bool {
	return c.Identity == o.Identity && c.Bookmark == o.Bookmark &&
		slices.EqualFunc(c.Spans, o.Spans, func(a, b Span) bool { return a.contains(b) && b.contains(a) })
}

// SetClaims stores the claims as far as their bookmarks can prove them. The longest comes first, because it may make the
// others needless. The shortest give way if the record has no room.
func (s *State) SetClaims(claims []Claim) {
	s.Claims = nil
	room := storedMax - len(encode(&s.Record)) - len(`,"claims":[]`)
	longest := func(a, b Claim) int { return cmp.Compare(b.Bookmark.Seq, a.Bookmark.Seq) }
	for _, c := range slices.SortedStableFunc(slices.Values(claims), longest) {
		if c = c.Cut(c.Bookmark.Seq); len(c.Spans) == 0 || c.Bookmark.Time == 0 || slices.ContainsFunc(s.Claims, c.equal) {
			continue
		}
		if room -= len(encode(c)) + 1; room < 0 {
			s.Overflowed = true
			break
		}
		s.Claims = append(s.Claims, c)
		s.Changed = true
	}
}

// DropClaims drops the claims that belong to a stream with another identity, and those that add nothing to the spans.
func (s *State) DropClaims(identity string) {
	s.Changed = true
	s.Claims = slices.DeleteFunc(s.Claims, func(c Claim) bool {
		return !c.Fits(identity) || !slices.ContainsFunc(c.Spans, func(span Span) bool { return !s.has(span) })
	})
}

// AcceptByTime turns all claims into spans, for an origin that cannot confirm a bookmark. The spans then have no message that
// is younger than their bookmark, so they leave out nothing that has got a used sequence.
func (s *State) AcceptByTime() {
	claims := s.Claims
	s.Claims = nil
	s.Changed = true
	for _, c := range claims {
		for _, span := range c.Spans {
			span.Until = cmp.Or(span.Until, c.Bookmark.Time)
			s.Add(span)
		}
	}
}
