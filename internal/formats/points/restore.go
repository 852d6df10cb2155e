package points

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// A State is a point that can be read.
type State struct {
	Point
	catalog *Catalog
	extra   Seqs // see Choice.Since
}

// Resolve collects what a point has from its ancestors. Errors: ErrDamaged.
func (c *Catalog) Resolve(p *Point) (*State, error) {
	if !c.Sound(p) {
		return nil, fmt.Errorf("point %d of stream '%s' is %w: the index with one of its ancestors is lost", p.Number, p.Key, ErrDamaged)
	}
	chain := []*Point{p}
	for at := p; at.Parent != 0; chain = append(chain, at) {
		at = c.byID[at.Parent]
	}
	var s state
	for _, next := range slices.Backward(chain) {
		s = s.extend(next, false)
	}
	s.settle()
	if n := s.Added.Count(); n != p.Msgs || !p.Deleted && (s.Parts[0].Pack == "" || s.Parts[1].Pack == "") {
		return nil, fmt.Errorf("point %d of stream '%s' is %w: it has %d messages of %d, or no consumers", p.Number, p.Key, ErrDamaged, n, p.Msgs)
	}
	return &State{Point: s.Point, catalog: c}, nil
}

// retry calls read until it succeeds. If pruning has moved the data meanwhile, the state gets its new extents.
func (s *State) retry(ctx context.Context, read func() error) error {
	for {
		cause := read()
		if !errors.Is(cause, ErrDamaged) {
			return cause
		}
		if pruned, err := s.catalog.Pruned(ctx); err != nil || !pruned {
			return errors.Join(cause, err)
		}
		o := s.catalog.options
		o.Wanted = func(k Key) bool { return k == s.Key }
		c, err := s.catalog.place.ReadCatalog(ctx, o)
		if err != nil {
			return err
		}
		if c.byID[s.ID] == nil {
			return fmt.Errorf("the point of stream '%s' has become older than keep during the restore, and was pruned", s.Key)
		}
		moved, err := c.Resolve(c.byID[s.ID])
		if err != nil {
			return err
		}
		s.Extents, s.Parts, s.catalog = moved.Extents, moved.Parts, c
	}
}

// Consumers reads the entries of the stream and its consumers, and the states of the consumers.
func (s *State) Consumers(ctx context.Context) (d Definitions, p Positions, err error) {
	err = s.retry(ctx, func() error {
		for i, into := range []any{&d, &p} {
			content, err := s.catalog.place.readPart(ctx, &s.Parts[i])
			if err != nil {
				return err
			}
			if err := json.Unmarshal(content, into); err != nil {
				return damaged(s.Parts[i].Pack, "%v", err)
			}
		}
		if len(p) != len(d.Consumers) {
			return damaged(s.Parts[PartPositions].Pack, "it has %d states for %d consumers", len(p), len(d.Consumers))
		}
		return nil
	})
	return d, p, err
}

// Extents are read ahead in groups, so that many small ones do not cost a round trip each.
const (
	aheadMax      = 64
	aheadBytesMax = 8 << 20
)

// Messages calls visit for the messages, in order. Each is borrowed.
func (s *State) Messages(ctx context.Context, visit func(*store.Message) error) error {
	var present seqset.Set
	s.Added.addTo(&present)
	s.extra.addTo(&present)
	var done, count uint64
	each := func(m *store.Message) error {
		if seq := uint64(m.Seq); seq > done && present.Contains(seq) {
			done, count = seq, count+1
			return visit(m)
		}
		return nil
	}
	return s.retry(ctx, func() error {
		place := s.catalog.place
		left := slices.DeleteFunc(slices.Clone(s.Extents), func(e Extent) bool { return e.Last <= done || present.CountIn(e.First, e.Last) == 0 })
		for len(left) > 0 {
			n := 0
			for size := uint64(0); n < min(len(left), aheadMax) && size < aheadBytesMax; n++ {
				size += left[n].Size
			}
			data, errs := make([][]byte, n), make([]error, n)
			s.catalog.options.each(n, func(i int) { data[i], errs[i] = place.get(ctx, left[i].Pack, left[i].Offset, left[i].Size) })
			for i := range n {
				if errs[i] == nil {
					errs[i] = place.eachMessage(&left[i], data[i], each)
				}
				if errs[i] != nil {
					return errs[i]
				}
			}
			left = left[n:]
		}
		if count != present.Len() {
			return fmt.Errorf("point %d of stream '%s' is %w: its packs lack %d messages", s.Number, s.Key, ErrDamaged, present.Len()-count)
		}
		return nil
	})
}
