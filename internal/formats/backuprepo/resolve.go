package backuprepo

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sort"
	"sync"

	"peregrine/jetstream/store/seqset"
)

// A State is a point that can be read. Different states may be read at the same time.
type State struct {
	Point // with all its messages in Added, and without Extents
	Loss  Loss
	group *group
	at    int // in the group
}

// group has the states of one call of Resolve. They find their data together after pruning has moved it.
type group struct {
	repository *Repository
	options    ReadOptions
	points     []*Point

	mu      sync.Mutex // guards the fields below
	catalog *Catalog
	layouts []*layout // nil for a point that pruning has removed
}

// layout tells where the data of a state is. It is immutable.
type layout struct {
	extents extentList
	parts   [2]Extent
	base    string // in force when the layout was made
}

// packs yields the pack of each extent.
func (l *layout) packs() iter.Seq[string] {
	return func(yield func(string) bool) {
		more := yield(l.parts[0].Pack) && yield(l.parts[1].Pack)
		for c := l.extents.cursor(); more && c.next(); {
			more = yield(c.Pack)
		}
	}
}

// Resolve collects what some points have from their ancestors. It reads the indexes of their chains once, and needs about 12 bytes
// for each extent in them. Errors: ErrDamaged, ErrChanged if pruning has removed a point, and those of the store.
func (c *Catalog) Resolve(ctx context.Context, points ...*Point) ([]*State, error) {
	g := &group{repository: c.repository, options: c.options, points: points, catalog: c}
	folds, err := g.locate(ctx, points)
	if err != nil {
		return nil, err
	}
	states := make([]*State, len(points))
	for i, f := range folds {
		if f == nil {
			return nil, errPruned(points[i])
		}
		if err := f.check(); err != nil && !c.options.Salvage {
			return nil, err
		}
		states[i] = &State{Point: *points[i], Loss: Loss{History: f.check() != nil}, group: g, at: i}
		states[i].Whole = true
		states[i].Added = seqsOf(&f.present)
	}
	return states, nil
}

func errPruned(p *Point) error {
	return fmt.Errorf("%w: the point of stream '%s' has become older than keep during the restore, and was pruned", ErrChanged, p.Key)
}

// locate sets the layouts. points are those of the group as its catalog has them, or nil.
func (g *group) locate(ctx context.Context, points []*Point) ([]*fold, error) {
	for range attemptsMax {
		folds, cause := g.catalog.fold(ctx, points, true)
		if cause == nil {
			g.layouts = make([]*layout, len(folds))
			for i, f := range folds {
				if f != nil {
					g.layouts[i] = f.layout()
					g.layouts[i].base = g.catalog.meta.base()
				}
			}
			return folds, nil
		}
		var err error
		if points, err = g.readAgain(ctx, cause); err != nil {
			return nil, err
		}
	}
	return nil, ErrChanged
}

// readAgain returns the points of the group from a new catalog, if pruning explains an error. Otherwise it returns that error.
func (g *group) readAgain(ctx context.Context, cause error) ([]*Point, error) {
	if !errors.Is(cause, ErrDamaged) {
		return nil, cause
	}
	if pruned, err := g.catalog.Pruned(ctx); err != nil || !pruned {
		return nil, errors.Join(cause, err)
	}
	ids := map[uint64]bool{}
	keys := map[Key]bool{}
	for _, p := range g.points {
		ids[p.ID], keys[p.Key] = true, true
	}
	c, err := g.repository.ReadCatalog(ctx, ReadOptions{Each: g.options.Each, SkipLocked: g.options.SkipLocked, Salvage: g.options.Salvage,
		Wanted: func(k Key) bool { return keys[k] }, Selected: func(p *Point) bool { return ids[p.ID] }})
	if err != nil {
		return nil, err
	}
	g.catalog = c
	points := make([]*Point, len(g.points))
	for i, p := range g.points {
		if at := slices.IndexFunc(c.Streams[p.Key], func(other *Point) bool { return other.ID == p.ID }); at >= 0 {
			points[i] = c.Streams[p.Key][at]
		}
	}
	return points, nil
}

// layout returns the location of the state's data. failed, if set, is a layout whose reading has failed with cause.
func (s *State) layout(ctx context.Context, failed *layout, cause error) (*layout, error) {
	g := s.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if failed != nil && failed == g.layouts[s.at] {
		points, err := g.readAgain(ctx, cause)
		if err == nil {
			_, err = g.locate(ctx, points)
		}
		if err != nil {
			return nil, err
		}
	}
	if g.layouts[s.at] == nil {
		return nil, errPruned(&s.Point)
	}
	return g.layouts[s.at], nil
}

// A fold collects the chain of one point. It gets the runs in any order, and the points of each in order.
type fold struct {
	point *Point
	runs  []foldedRun // the oldest first

	// present has the messages of the point tip. A point that is not Whole follows its parent in the order of reading.
	present        seqset.Set
	tip, tipNumber uint64
	parts          [2]Extent
	partNumbers    [2]uint64
}

type foldedRun struct {
	*run
	extents extentList
	changes *runChanges // nil unless the chain has lost an index
}

// fold reads the chains of points. The result has nil for a nil point.
func (c *Catalog) fold(ctx context.Context, points []*Point, withExtents bool) ([]*fold, error) {
	folds := make([]*fold, len(points))
	byKey := map[Key][]*fold{}
	spans := map[uint64][2]uint64{} // the first and the last needed round of each writer
	var packs packNames
	inBase := false
	for i, p := range points {
		if p == nil {
			continue
		} else if !c.Sound(p) && !c.options.Salvage {
			return nil, fmt.Errorf("point %d of stream '%s' is %w: the index with one of its ancestors is lost", p.Number, p.Key, ErrDamaged)
		}
		f := &fold{point: p}
		for r := c.runOf(p); r != nil; r = c.predecessor(r) {
			last := r.Last.Round
			if len(f.runs) == 0 {
				last = p.Round
			}
			folded := foldedRun{run: r, extents: extentList{packs: &packs}}
			if !c.Sound(p) {
				folded.changes = new(runChanges)
			}
			f.runs = append(f.runs, folded)
			inBase = inBase || r.inBase
			if span, ok := spans[r.Last.Writer]; ok && !r.inBase {
				spans[r.Last.Writer] = [2]uint64{min(span[0], r.fromRound), max(span[1], last)}
			} else if !r.inBase {
				spans[r.Last.Writer] = [2]uint64{r.fromRound, last}
			}
		}
		slices.Reverse(f.runs)
		folds[i] = f
		byKey[p.Key] = append(byKey[p.Key], f)
	}
	take := func(points []Point) {
		for i := range points {
			if c.options.visit != nil {
				c.options.visit(&points[i])
			}
			for _, f := range byKey[points[i].Key] {
				f.add(&points[i], withExtents)
			}
		}
	}
	if inBase {
		b, err := c.readBase(ctx)
		if err != nil {
			return nil, err
		}
		take(b.points)
	}
	needed := slices.DeleteFunc(slices.Clone(c.indexes), func(o object) bool {
		return o.round() < spans[o.writer()][0] || o.round() > spans[o.writer()][1]
	})
	return folds, c.scan(ctx, needed, c.options.Progress, func(x *index, err error) error {
		take(x.points)
		if c.skips(err) ||
			(err != nil && slices.ContainsFunc(c.Damage, func(known error) bool { return objectOf(known) == objectOf(err) })) {
			return nil // no sound chain needs it
		}
		return err
	})
}

// add takes a point if it belongs to the chain. p is borrowed.
func (f *fold) add(p *Point, withExtents bool) {
	at := sort.Search(len(f.runs), func(i int) bool { return f.runs[i].Last.Number >= p.Number })
	if p.Number > f.point.Number || at == len(f.runs) {
		return
	}
	r := &f.runs[at]
	if r.Last.Writer != p.Writer || p.Round < r.fromRound || p.Round > r.Last.Round {
		return
	}
	for i := 0; withExtents && i < len(p.Extents); i++ {
		r.extents.add(&p.Extents[i])
	}
	for i, part := range p.Parts {
		if part.Pack != "" && p.Number >= f.partNumbers[i] {
			f.parts[i] = part
			f.partNumbers[i] = p.Number
		}
	}
	if r.changes != nil {
		r.changes.add(p)
		return
	}
	if p.Whole && p.Number >= f.tipNumber {
		f.present.Clear()
	} else if p.Whole || p.Parent != f.tip {
		return
	}
	p.Added.addTo(&f.present)
	p.Removed.removeFrom(&f.present)
	f.tip, f.tipNumber = p.ID, p.Number
}

func (f *fold) check() error {
	p := f.point
	if n := f.present.Len(); f.tip != p.ID || n != p.Msgs || (!p.Deleted && (f.parts[0].Pack == "" || f.parts[1].Pack == "")) {
		return fmt.Errorf("point %d of stream '%s' is %w: it has %d messages of %d, or no consumers", p.Number, p.Key, ErrDamaged, n, p.Msgs)
	}
	return nil
}

// layout keeps the extents that have some of the messages.
func (f *fold) layout() *layout {
	if f.runs[0].changes != nil {
		f.bridge()
	}
	l := &layout{parts: f.parts, extents: extentList{packs: f.runs[0].extents.packs}}
	for _, r := range f.runs {
		for c := r.extents.cursor(); c.next(); {
			if f.present.CountIn(c.First, c.Last) > 0 {
				l.extents.add(&c.Extent)
			}
		}
	}
	f.runs = nil
	return l
}

// packNames numbers the packs of some lists of extents.
type packNames struct {
	names   []string
	numbers map[string]uint64
}

// An extentList has extents in few bytes.
// Shape, uvarints for each: number of the pack, offset, size, distance of First from the Last before, Last minus First, Count.
type extentList struct {
	packs *packNames
	b     []byte
	last  uint64
}

func (l *extentList) add(e *Extent) {
	p := l.packs
	number, known := p.numbers[e.Pack]
	if !known {
		if p.numbers == nil {
			p.numbers = map[string]uint64{}
		}
		number = uint64(len(p.names))
		p.names = append(p.names, e.Pack)
		p.numbers[e.Pack] = number
	}
	for _, n := range [...]uint64{number, e.Offset, e.Size, e.First - l.last, e.Last - e.First, e.Count} {
		l.b = binary.AppendUvarint(l.b, n)
	}
	l.last = e.Last
}

// extentCursor stands on one extent of a list.
type extentCursor struct {
	Extent
	packs *packNames
	rest  coder
}

func (l *extentList) cursor() *extentCursor {
	return &extentCursor{packs: l.packs, rest: coder{reads: true, b: l.b}}
}

func (c *extentCursor) next() bool {
	if len(c.rest.b) == 0 {
		return false
	}
	var number, gap, more uint64
	c.rest.uint(&number, &c.Offset, &c.Size, &gap, &more, &c.Count)
	c.Pack = c.packs.names[number]
	c.First = c.Last + gap
	c.Last = c.Last + gap + more
	return true
}
