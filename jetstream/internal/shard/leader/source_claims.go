package leader

import (
	"maps"
	"slices"

	"peregrine/jetstream/internal/state/bookmark"
	"peregrine/jetstream/internal/state/progress"
	"peregrine/jetstream/internal/state/replica"
	"peregrine/jetstream/origin"
)

// This file finds what earlier sources have copied from the origin of a new source. Their positions stay in the stream.

// claimsAt returns the claims of all stored positions at the place of a source.
func (u *update) claimsAt(src *Source) []progress.Claim {
	if u.indexes == nil {
		u.indexes = map[string][]string{}
		u.claims = map[string][]progress.Claim{}
		for _, index := range slices.Sorted(maps.Keys(u.positions)) {
			originName, _, _ := origin.ParseIndex(index)
			u.indexes[originName] = append(u.indexes[originName], index)
		}
	}
	originName, _, _ := origin.ParseIndex(src.index)
	for _, index := range u.indexes[originName] {
		u.claims[originName] = append(u.claims[originName], u.claimsOf(index)...)
	}
	delete(u.indexes, originName)
	return slices.Clip(u.claims[originName])
}

// claimsOf returns the claims of one stored position. The selection of a source that keeps running is not among them: two
// sources that select the same message at the same time both copy it.
func (u *update) claimsOf(index string) []progress.Claim {
	var r progress.Record
	position := u.positions[index]
	e, _, err := replica.ReadConsumer(position.Meta())
	if err != nil || e.Source == nil || !progress.Read(e.Config.Metadata, &r) { // an earlier release has not stored the start
		return nil
	}
	_, filters, known := origin.ParseIndex(index)
	filters = progress.Narrow(filters)
	if r.Doubt != (progress.Doubt{}) {
		r.Spans = nil
	}
	if known {
		own := progress.Span{Filters: filters, Start: r.Start, Last: uint64(position.State.Delivered().Stream)}
		own.Start.Time = max(own.Start.Time, r.Guess)
		r.Spans = append(r.Spans, own)
	}
	floor := position.State.AckFloor()
	claims := append(r.Claims, progress.Claim{Identity: e.Source.Identity, Spans: r.Spans,
		Bookmark: bookmark.Bookmark{Seq: uint64(floor.Stream), Time: int64(floor.Delivery)}})
	if u.stays[index] {
		for i := range claims {
			claims[i].Spans = slices.DeleteFunc(claims[i].Spans, func(s progress.Span) bool { return slices.Equal(s.Filters, filters) })
		}
	}
	return claims
}

// claim returns all that an ended source has copied.
func (src *Source) claim() progress.Claim {
	c := progress.Claim{Identity: src.link.Identity()}
	c.Bookmark.Seq, c.Bookmark.Time = src.link.Bookmark()
	if src.progress.Doubt == (progress.Doubt{}) {
		c.Spans = src.spans()
	}
	return c
}
