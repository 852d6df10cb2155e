package backups

import (
	"context"
	"errors"
	"slices"
	"time"

	"peregrine/internal/formats/points"
	"peregrine/jetstream/api"
	"peregrine/jetstream/store"
)

// A mirror whose point has later messages than that of its origin would never copy again. So it gets an earlier point. If it has none,
// or if the origin forgets what the mirror has copied, the origin skips those sequences instead.

// findOrigins sets originAccount. The backup does not know the imports of accounts, so a stream of another account counts as the origin
// only if it shares a message with the mirror.
func findOrigins(ctx context.Context, sources []*source, result *Result) error {
	byName := map[string][]*source{}
	for _, s := range sources {
		if m := s.config.Mirror; m == nil || m.Name != s.state.Name { // two mirrors of one origin share messages too
			byName[s.state.Name] = append(byName[s.state.Name], s)
		}
	}
	for _, s := range sources {
		m := s.config.Mirror
		if m == nil || m.External == nil {
			s.originAccount = s.state.Account
			continue
		}
		var possible *source
		for _, other := range byName[m.Name] {
			seq := s.lastSharedWith(other)
			if seq == 0 {
				if s.ahead(other) {
					possible = other
				}
				continue
			}
			own, err := s.timeAt(ctx, seq)
			theirs, otherErr := other.timeAt(ctx, seq)
			if err := errors.Join(err, otherErr); err != nil {
				return err
			}
			if own != 0 && own == theirs {
				s.originAccount = other.state.Account
				break
			}
		}
		if s.originAccount == "" && possible != nil {
			result.warn("the mirror '%s' is ahead of '%s'. If that is its origin, create the mirror again, because it will copy nothing",
				s.state.Key, possible.state.Key)
		}
	}
	return nil
}

// lastSharedWith returns the last sequence that two streams have, or 0.
func (s *source) lastSharedWith(other *source) (seq uint64) {
	own := s.state.Added
	for _, last := range own.Minus(own.Minus(other.state.Added)).Runs() {
		seq = last
	}
	return seq
}

var errFound = errors.New("found")

// timeAt returns the time of the first readable message from a sequence on, or 0.
func (s *source) timeAt(ctx context.Context, seq uint64) (at int64, err error) {
	err = s.state.MessagesAfter(ctx, seq-1, nil, func(m *store.Message) error {
		at = m.Time
		return errFound
	})
	if errors.Is(err, errFound) {
		return at, nil
	}
	return 0, err
}

// mirrorsOf returns the origin of each mirror.
func mirrorsOf(sources []*source) map[*source]*source {
	byKey := map[points.Key]*source{}
	for _, s := range sources {
		byKey[s.state.Key] = s
	}
	origins := map[*source]*source{}
	for _, s := range sources {
		m := s.config.Mirror
		if m == nil {
			continue
		}
		// An origin that is younger than the mirror's messages is another stream of the same name, unless it is a mirror itself.
		origin := byKey[points.Key{Account: s.originAccount, Name: m.Name}]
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
	if err := findOrigins(ctx, sources, result); err != nil {
		return err
	}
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
	if o.NoRollback || o.Part.Of > 1 { // all parts must choose the same points, also if only some have AcceptLoss
		return false, nil
	}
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
		s.originAccount = mirrors[s.state.Key].originAccount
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
