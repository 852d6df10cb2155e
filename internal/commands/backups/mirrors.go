package backups

import (
	"context"
	"errors"

	"peregrine/internal/formats/backuprepo"
	"peregrine/jetstream/store"
)

// A mirror whose point has later messages than that of its origin would never copy again. So the origin skips those sequences.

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
			result.omit("the mirror '%s' is ahead of '%s'. If that is its origin, create the mirror again, because it will copy nothing",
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
	byKey := map[backuprepo.Key]*source{}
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
		origin := byKey[backuprepo.Key{Account: s.originAccount, Name: m.Name}]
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
func alignMirrors(ctx context.Context, sources []*source, result *Result) error {
	if err := findOrigins(ctx, sources, result); err != nil {
		return err
	}
	origins := mirrorsOf(sources)
	for range chainMax {
		for _, s := range sources {
			if origin := origins[s]; s.ahead(origin) {
				result.omit("'%s' skips the sequences up to %d, which only its mirror '%s' has", origin.state.Key, s.Last, s.state.Key)
				origin.Last = s.Last
				origin.LastTime = s.LastTime
			}
		}
	}
	return nil
}
