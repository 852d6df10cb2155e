package points

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"peregrine/internal/seams/objects"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// A Catalog has all points of a place.
type Catalog struct {
	// Streams has the points of each stream, in the order of its history.
	Streams map[Key][]*Point
	// Damage names the indexes and the base that cannot be read. Their points are missing.
	Damage []error

	place   *Place
	options ReadOptions
	meta    meta
	byID    map[uint64]*Point
	sound   map[uint64]bool // the ids of the points whose ancestors are all there
}

// ReadOptions say how to read a catalog.
type ReadOptions struct {
	// Wanted selects streams. nil selects all.
	Wanted func(Key) bool
	// Each calls do for 0 to n-1, possibly at the same time, and returns when all calls have returned. nil calls it in turn.
	Each func(n int, do func(i int))
}

func (o *ReadOptions) each(n int, do func(i int)) {
	if o.Each != nil {
		o.Each(n, do)
		return
	}
	for i := range n {
		do(i)
	}
}

// attemptsMax bounds the attempts of a reader that pruning disturbs.
const attemptsMax = 10

// ReadCatalog reads the base and the indexes. Errors: ErrEmpty, ErrChanged, ErrKey, ErrVersion, and those of the store.
func (p *Place) ReadCatalog(ctx context.Context, o ReadOptions) (*Catalog, error) {
	for range attemptsMax {
		c, err := p.readCatalog(ctx, o)
		if err != nil || len(c.Damage) == 0 {
			return c, err
		}
		if pruned, err := c.Pruned(ctx); err != nil || !pruned {
			return c, err
		}
	}
	return nil, ErrChanged
}

// Pruned reports whether the place has another base by now.
func (c *Catalog) Pruned(ctx context.Context) (bool, error) {
	m, err := c.place.list(ctx, "meta")
	return err == nil && meta(m).base() != c.meta.base(), err
}

func (p *Place) readCatalog(ctx context.Context, o ReadOptions) (*Catalog, error) {
	l, err := p.look(ctx)
	if err != nil || len(l.meta)+len(l.indexes) == 0 {
		return nil, cmp.Or(err, ErrEmpty)
	}
	c := &Catalog{Streams: map[Key][]*Point{}, place: p, options: o, meta: l.meta, byID: map[uint64]*Point{}, sound: map[uint64]bool{}}
	b, err := p.readBase(ctx, l.meta.base())
	if err := c.found(err); err != nil {
		return nil, err
	}
	unwanted := func(p Point) bool { return o.Wanted != nil && !o.Wanted(p.Key) }
	list := slices.DeleteFunc(l.indexes, func(o object) bool { return o.b <= b.folded[o.a] })
	indexes, errs, listed := make([]index, len(list)), make([]error, len(list)), map[string]bool{}
	o.each(len(list), func(i int) {
		if errs[i] = p.read(ctx, list[i].name, indexes[i].code); errs[i] != nil {
			indexes[i] = index{}
		}
		if o.Wanted != nil {
			indexes[i].points = slices.Clone(slices.DeleteFunc(indexes[i].points, unwanted))
		}
	})
	c.add(slices.DeleteFunc(b.points, unwanted))
	oldest := map[Key]uint64{} // the number of the base's point
	for k, points := range c.Streams {
		oldest[k] = slices.MaxFunc(points, Compare).Number
	}
	for i, x := range indexes {
		if err := c.found(errs[i]); err != nil {
			return nil, err
		}
		if before, ok := parseName(x.previous); ok && before.b > b.folded[before.a] && !listed[x.previous] {
			c.Damage = append(c.Damage, fmt.Errorf("%s is %w: %w", x.previous, ErrDamaged, objects.ErrNotFound))
		}
		listed[list[i].name] = true
		c.add(x.points)
	}
	for k, points := range c.Streams {
		slices.SortFunc(points, Compare)
		for _, p := range points {
			c.sound[p.ID] = p.Parent == 0 || c.sound[p.Parent]
		}
		// The point of a former leader may arrive after pruning has passed it.
		c.Streams[k] = slices.DeleteFunc(points, func(p *Point) bool { return !c.sound[p.ID] && p.Number <= oldest[k] })
	}
	return c, nil
}

// found records damage, and returns any other error.
func (c *Catalog) found(err error) error {
	if errors.Is(err, ErrDamaged) {
		c.Damage = append(c.Damage, err)
		return nil
	}
	return err
}

func (c *Catalog) add(points []Point) {
	for i := range points {
		if p := &points[i]; c.byID[p.ID] == nil {
			c.Streams[p.Key], c.byID[p.ID] = append(c.Streams[p.Key], p), p
		}
	}
}

// Keys returns the streams in order.
func (c *Catalog) Keys() []Key { return sortedKeys(c.Streams) }

// Sound reports whether the catalog has all ancestors of a point.
func (c *Catalog) Sound(p *Point) bool { return c.sound[p.ID] }

// Check reads all data, and returns the damage, with that of the catalog. progress gets the size of each extent, from any goroutine.
func (c *Catalog) Check(ctx context.Context, progress func(bytes uint64)) (damage []error, err error) {
	damage = slices.Clone(c.Damage)
	for _, o := range c.meta {
		err := error(nil)
		if o.kind == kindOwner || o.kind == kindFree {
			err = c.place.read(ctx, o.name, func(*coder) {})
		} else if o.name == c.meta.newest(kindHeads).name {
			err = c.place.read(ctx, o.name, (&heads{seen: rounds{}}).code)
		}
		if err != nil && !errors.Is(err, ErrDamaged) {
			return nil, err
		} else if err != nil && !errors.Is(err, objects.ErrNotFound) { // newer heads replace older ones
			damage = append(damage, err)
		}
	}
	for _, k := range c.Keys() {
		found, err := c.checkStream(ctx, c.Streams[k], progress)
		if err != nil {
			return nil, err
		}
		damage = append(damage, found...)
	}
	return damage, nil
}

func (c *Catalog) checkStream(ctx context.Context, points []*Point, progress func(uint64)) (damage []error, err error) {
	errs := make([]error, len(points))
	c.options.each(len(points), func(i int) { errs[i] = c.checkPoint(ctx, points[i], progress) })
	lost, first := map[uint64]bool{}, true
	for i, p := range points {
		if errs[i] == nil && !c.Sound(p) && !lost[p.Parent] {
			errs[i] = fmt.Errorf("a point is %w: the index with its parent is lost", ErrDamaged)
		}
		switch lost[p.ID] = !c.Sound(p); {
		case errs[i] == nil:
		case !errors.Is(errs[i], ErrDamaged):
			return nil, errs[i]
		case first || c.Sound(p):
			damage, first = append(damage, fmt.Errorf("stream '%s', point %d: %w", p.Key, p.Number, errs[i])), false
		}
	}
	if last := points[len(points)-1]; c.Sound(last) {
		if _, err := c.Resolve(last); err != nil {
			damage = append(damage, err)
		}
	}
	return damage, nil
}

// checkPoint reads the extents of a point, which must have all messages that are new in it.
func (c *Catalog) checkPoint(ctx context.Context, p *Point, progress func(uint64)) error {
	var wanted seqset.Set
	p.Added.addTo(&wanted)
	after := uint64(0)
	if parent := c.byID[p.Parent]; parent != nil {
		after = parent.Last
	}
	missing := wanted.CountIn(after+1, seqMax)
	for _, e := range p.Extents {
		err := c.place.readMessages(ctx, &e, func(m *store.Message) error {
			if wanted.Contains(uint64(m.Seq)) {
				missing--
			}
			return nil
		})
		if err != nil {
			return err
		}
		progress(e.Size)
	}
	for _, e := range p.Parts {
		if e.Pack == "" {
			continue
		}
		if _, err := c.place.readPart(ctx, &e); err != nil {
			return err
		}
		progress(e.Size)
	}
	if missing != 0 && c.Sound(p) {
		return fmt.Errorf("the point is %w: its packs lack %d messages", ErrDamaged, missing)
	}
	return nil
}

// StoredBytes returns the size of a point's own data in the place.
func (p *Point) StoredBytes() uint64 {
	n := p.Parts[0].Size + p.Parts[1].Size
	for _, e := range p.Extents {
		n += e.Size
	}
	return n
}
