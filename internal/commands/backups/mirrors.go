package backups

import (
	"context"
	"slices"
	"time"

	"peregrine/internal/formats/points"
	"peregrine/jetstream/api"
)

// A mirror whose point has later messages than that of its origin would never copy again. So it gets an earlier point. If it has none,
// or if the origin forgets what the mirror has copied, the origin skips those sequences instead.

// mirrorsOf returns the origin of each mirror within its account.
func mirrorsOf(sources []*source) map[*source]*source {
	byKey := map[points.Key]*source{}
	for _, s := range sources {
		byKey[s.state.Key] = s
	}
	origins := map[*source]*source{}
	for _, s := range sources {
		m := s.config.Mirror
		if m == nil || m.External != nil {
			continue
		}
		// An origin that is younger than the mirror's messages is another stream of the same name, unless it is a mirror itself.
		origin := byKey[points.Key{Account: s.state.Account, Name: m.Name}]
		if origin != nil && (origin.state.Created <= s.LastTime || origin.config.Mirror != nil) {
			origins[s] = origin
		}
	}
	return origins
}

// ahead reports whether a mirror has messages that came after the point of its origin.
func (s *source) ahead(origin *source) bool {
	return origin != nil && s.Last > origin.Last && s.LastTime >= origin.LastTime
}

// chainMax bounds the mirrors of mirrors that a restore aligns.
const chainMax = 8

// alignMirrors changes sources so that no mirror is ahead of its origin.
func (r *Reader) alignMirrors(ctx context.Context, sources []*source, o *Selection, result *Result) error {
	for range chainMax {
		changed, err := r.rewind(ctx, sources, o, result)
		if err != nil {
			return err
		}
		if !changed {
			break
		}
	}
	origins := mirrorsOf(sources)
	for range chainMax {
		for _, s := range sources {
			if origin := origins[s]; s.ahead(origin) {
				result.warn("'%s' skips the sequences up to %d, which only its mirror '%s' has", origin.state.Key, s.Last, s.state.Key)
				origin.Last = s.Last
				origin.LastTime = s.LastTime
			}
		}
	}
	return nil
}

// rewind gives mirrors their last points that are not ahead of their origins.
func (r *Reader) rewind(ctx context.Context, sources []*source, o *Selection, result *Result) (changed bool, err error) {
	origins := mirrorsOf(sources)
	mirrors := map[points.Key]*source{}
	for s, origin := range origins {
		// After damage, or if the origin has begun again, the mirror may have the only copy of many messages.
		if s.ahead(origin) && origin.config.Retention == api.RetentionLimits && !o.AcceptLoss && !origin.begunAgain {
			mirrors[s.state.Key] = s
		}
	}
	if len(mirrors) == 0 {
		return false, nil
	}
	read := r.options(o)
	read.Wanted = func(k points.Key) bool { return mirrors[k] != nil }
	read.Newest = func(points.Key) int { return 1 }
	read.Selected = func(p *points.Point) bool {
		s := mirrors[p.Key]
		return p.Root == s.state.Root && p.Number < s.state.Number && p.Last <= origins[s].Last && origins[s].holdsAfter(p.Last)
	}
	c, err := r.Place.ReadCatalog(ctx, read)
	if err != nil {
		return false, err
	}
	var choices []*points.Choice
	for _, k := range c.Keys() {
		for _, p := range c.Streams[k] {
			choices = append(choices, &points.Choice{Point: p})
		}
	}
	earlier, err := openAll(ctx, c, choices, o)
	if err != nil {
		return false, err
	}
	for _, s := range earlier {
		result.warn("the mirror '%s' is from %s, because its origin lacks its later messages", s.state.Key,
			timeOf(s.state.Time).Format(time.RFC3339))
		sources[slices.Index(sources, mirrors[s.state.Key])] = s
	}
	return len(earlier) > 0, nil
}

// holdsAfter reports whether a mirror can copy the messages after a sequence again, because they have not expired in the origin.
func (s *source) holdsAfter(seq uint64) bool {
	for first := range s.state.Added.Runs() {
		return first <= seq+1
	}
	return seq == s.Last
}
