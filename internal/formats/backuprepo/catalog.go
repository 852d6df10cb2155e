package backuprepo

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"

	"peregrine/internal/seams/objects"
)

// A Catalog describes the points of a repository. Its memory follows the streams, their changes of leaders, and the selected points.
type Catalog struct {
	// Streams has the selected points of each stream, in the order of its history. They lack their sequences and extents.
	Streams map[Key][]*Point
	// Damage names the indexes and the base that cannot be read. Their points are missing.
	Damage []error
	// Locked counts those that no key opens, see ReadOptions.SkipLocked.
	Locked int

	repository *Repository
	options    ReadOptions
	meta       meta
	indexes    []object // that the base does not replace, ordered by writer and round
	folded     rounds   // of the base
	runs       map[Key][]*run
	cut        map[Key]bool // Streams lacks older points that Selected has taken

	copies    []object // the originals of all copies, ordered by name
	recovered map[string]bool
}

// ReadOptions say how to read a catalog.
type ReadOptions struct {
	// Wanted selects streams, and Selected their points. nil selects all.
	Wanted   func(Key) bool
	Selected func(*Point) bool
	// Newest, if set, limits the selected points of a stream to so many of the newest.
	Newest func(Key) int
	// SkipLocked leaves out the objects that no key opens, unless the newest index is one of them.
	SkipLocked bool
	// Each calls do for 0 to n-1, possibly at the same time, and returns when all calls have returned. nil calls it in turn.
	Each func(n int, do func(i int))
	// Progress, if set, receives the bytes of the indexes that are read, and of all.
	Progress func(done, total int64)
	// Salvage lets states skip what is damaged, and record it in their Loss.
	Salvage bool
	// NoRollback makes Choose report a risk instead of choosing an earlier point.
	NoRollback bool

	visit func(*Point) // if set, it gets each point that is read, which is borrowed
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

// A run is a point of the base, or consecutive points of one writer, each of which is the parent of the next. Only its last
// point has children in other runs.
type run struct {
	inBase              bool
	parentID, fromRound uint64 // of the first point
	Summary

	parent *run
	sound  bool // all ancestors are there
}

// A Summary describes the points of a stream.
type Summary struct {
	Points      int
	StoredBytes uint64
	First       struct {
		Time, Created int64
		Pruned        bool // the stream has had earlier points
	}
	// Last is the last point that marks no deletion. DeletedAt is the time of a deletion after it, or 0.
	Last      Point
	DeletedAt int64
}

// attemptsMax bounds the attempts of a reader that pruning disturbs.
const attemptsMax = 10

// ReadCatalog reads the base and the indexes. Errors: ErrEmpty, ErrChanged, ErrKey, ErrVersion, and those of the store.
func (p *Repository) ReadCatalog(ctx context.Context, o ReadOptions) (*Catalog, error) {
	for range attemptsMax {
		c, err := p.readCatalog(ctx, o)
		if err != nil || len(c.Damage) == 0 {
			return c, err
		}
		if pruned, err := c.Pruned(ctx); err != nil || (!pruned && !c.listedTooFew(ctx)) {
			return c, err
		}
	}
	return nil, ErrChanged
}

// listedTooFew reports whether a second listing has an index that the catalog has missed in the first.
func (c *Catalog) listedTooFew(ctx context.Context) bool {
	again, _ := c.repository.list(ctx, "points") // after an error, the first listing stands
	return slices.ContainsFunc(c.Damage, func(err error) bool {
		return errors.Is(err, objects.ErrNotFound) && listed(again, objectOf(err)) && !listed(c.indexes, objectOf(err))
	})
}

// lacks reports whether the points of a stream end before a head.
func (c *Catalog) lacks(h *Head) bool {
	runs := c.runs[h.Key]
	if len(runs) == 0 {
		return !h.Deleted && c.wants(h.Key)
	}
	return runs[len(runs)-1].Last.Number < h.Number
}

// Pruned reports whether the repository has another base by now.
func (c *Catalog) Pruned(ctx context.Context) (bool, error) {
	m, err := c.repository.list(ctx, "meta")
	return err == nil && meta(m).base() != c.meta.base(), err
}

func (p *Repository) readCatalog(ctx context.Context, o ReadOptions) (*Catalog, error) {
	copies, err := p.listCopies(ctx) // first, because a copy is written after its original
	if err != nil {
		return nil, err
	}
	l, err := p.look(ctx)
	if err != nil || len(l.meta)+len(l.indexes)+len(copies) == 0 {
		return nil, cmp.Or(err, ErrEmpty)
	}
	c := &Catalog{Streams: map[Key][]*Point{}, repository: p, options: o, meta: l.meta, runs: map[Key][]*run{}, cut: map[Key]bool{},
		copies: copies, recovered: map[string]bool{}}
	if c.options.SkipLocked = o.SkipLocked && len(l.indexes) > 0; c.options.SkipLocked {
		newest := slices.MaxFunc(l.indexes, func(a, b object) int { return cmp.Compare(a.round(), b.round()) })
		if err := p.read(ctx, newest.name, new(index).code); errors.Is(err, ErrKey) {
			return nil, err
		}
	}
	b, err := c.readBase(ctx)
	if err := c.found(err); err != nil {
		return nil, err
	}
	c.folded = b.folded
	c.indexes = slices.DeleteFunc(l.indexes, func(o object) bool { return o.round() <= b.folded[o.writer()] })
	c.findLostIndexes()
	recovered := map[Key][]*Point{}
	ofBase := c.Streams
	if c.recovered[c.meta.baseWith(copies)] {
		ofBase = recovered
	}
	for i := range b.points {
		c.add(&b.points[i], true, nil, ofBase)
	}
	b.points = nil
	forks, err := c.readForks(ctx)
	if err != nil {
		return nil, err
	}
	err = c.scan(ctx, c.indexes, o.Progress, func(x *index, err error) error {
		if before, ok := parseName(x.previous); ok && c.needs(before) && !listed(c.indexes, x.previous) && !listed(copies, x.previous) {
			c.Damage = append(c.Damage, missing(x.previous))
		}
		selected := c.Streams
		if x.recovered {
			selected = recovered
		}
		for i := range x.points {
			c.add(&x.points[i], false, forks, selected)
		}
		return c.found(err)
	})
	if err != nil {
		return nil, err
	}
	c.keepRecovered(recovered)
	for k := range c.runs {
		c.link(k)
	}
	return c, nil
}

// readForks returns the ids of the points that may have several children.
func (c *Catalog) readForks(ctx context.Context) (map[uint64]bool, error) {
	forks := map[uint64]bool{}
	resuming := slices.DeleteFunc(slices.Clone(c.indexes), func(o object) bool { return !o.resumes() })
	return forks, c.scan(ctx, resuming, nil, func(x *index, _ error) error {
		for i := range x.points {
			if p := &x.points[i]; p.Whole && c.wants(p.Key) {
				forks[p.Parent] = true
			}
		}
		return nil
	})
}

// scan calls visit for some indexes, in order. The index is borrowed, and empty if visit gets its damage.
func (c *Catalog) scan(ctx context.Context, list []object, progress func(done, total int64), visit func(*index, error) error) error {
	var done, total int64
	for _, o := range list {
		total += o.size
	}
	var x index
	for len(list) > 0 {
		n := 0
		for from := done; n < min(len(list), aheadMax) && done-from < aheadBytesMax; n++ {
			done += list[n].size
		}
		data := make([][]byte, n)
		errs := make([]error, n)
		c.options.each(n, func(i int) { data[i], errs[i] = c.repository.get(ctx, list[i].name, 0, 0) })
		for i, err := range errs {
			data[i], err = c.orCopy(ctx, list[i].name, data[i], err)
			x = index{points: x.points[:0], recovered: c.recovered[list[i].name]}
			if err == nil {
				err = c.repository.decode(list[i].name, data[i], x.code)
			}
			if errors.Is(err, ErrDamaged) || c.skips(err) {
				x = index{}
			} else if err != nil {
				return err
			}
			if err := visit(&x, err); err != nil {
				return err
			}
		}
		list = list[n:]
		if progress != nil {
			progress(done, total)
		}
	}
	return nil
}

// found records damage, and returns any other error.
func (c *Catalog) found(err error) error {
	if errors.Is(err, ErrDamaged) {
		c.Damage = append(c.Damage, err)
		return nil
	} else if c.skips(err) {
		c.Locked++
		return nil
	}
	return err
}

func (c *Catalog) skips(err error) bool { return c.options.SkipLocked && errors.Is(err, ErrKey) }

func (c *Catalog) wants(k Key) bool { return c.options.Wanted == nil || c.options.Wanted(k) }

// add takes the next point of the base or of a writer. p is borrowed.
func (c *Catalog) add(p *Point, inBase bool, forks map[uint64]bool, selected map[Key][]*Point) {
	if !c.wants(p.Key) {
		return
	}
	if c.options.visit != nil {
		c.options.visit(p)
	}
	runs := c.runs[p.Key]
	var r *run
	if len(runs) > 0 {
		r = runs[len(runs)-1]
	}
	if r == nil || r.inBase || r.Last.Writer != p.Writer || r.Last.ID != p.Parent || forks[p.Parent] {
		r = &run{inBase: inBase, parentID: p.Parent, fromRound: p.Round}
		r.First.Time = p.Time
		r.First.Created = p.Created
		r.First.Pruned = inBase && p.Number > 1
		c.runs[p.Key] = append(runs, r)
	}
	r.Points++
	r.StoredBytes += p.StoredBytes()
	r.Last = *p
	r.Last.Added = nil
	r.Last.Removed = nil
	r.Last.Extents = nil
	r.Last.Parts = [2]Extent{}
	if o := &c.options; o.Selected == nil || o.Selected(p) {
		c.keep(selected, &r.Last)
	}
}

// keep adds a copy of a point to the selected ones.
func (c *Catalog) keep(selected map[Key][]*Point, p *Point) {
	list := selected[p.Key]
	at := sort.Search(len(list), func(i int) bool { return Compare(list[i], p) > 0 })
	if c.options.Newest != nil && at < len(list) && !c.baseReaches(p) {
		// A writer that could not read its newest indexes has used their numbers again. They must not hide its later points.
		ahead := slices.DeleteFunc(list[at:], func(q *Point) bool { return q.Writer == p.Writer && q.Round < p.Round })
		list = list[:at+len(ahead)]
	}
	if c.options.Newest == nil || len(list) < c.options.Newest(p.Key) {
		selected[p.Key] = slices.Insert(list, at, new(*p))
		return
	}
	c.cut[p.Key] = true
	if at > 0 {
		oldest := list[0]
		copy(list, list[1:at])
		*oldest = *p
		list[at-1] = oldest
	}
}

// link orders the runs of a stream, and finds their parents.
func (c *Catalog) link(k Key) {
	slices.SortFunc(c.runs[k], func(a, b *run) int { return Compare(&a.Last, &b.Last) })
	ends := map[uint64]*run{}
	for _, r := range c.runs[k] {
		r.parent = ends[r.parentID]
		r.sound = r.parentID == 0 || (r.parent != nil && r.parent.sound)
		ends[r.Last.ID] = r
	}
	if list := slices.DeleteFunc(c.Streams[k], c.passed); len(list) > 0 {
		c.Streams[k] = list
	} else {
		delete(c.Streams, k)
	}
}

// passed reports whether a point is from a former leader, and has arrived after pruning had passed it.
func (c *Catalog) passed(p *Point) bool {
	return !c.Sound(p) && c.baseReaches(p)
}

// baseReaches reports whether the base has a point that is at least as far as p.
func (c *Catalog) baseReaches(p *Point) bool {
	return slices.ContainsFunc(c.runs[p.Key], func(r *run) bool { return r.inBase && r.Last.Number >= p.Number })
}

// runOf returns the run of a point, or nil if the catalog has not read that point.
func (c *Catalog) runOf(p *Point) *run {
	runs := c.runs[p.Key]
	for _, r := range runs[sort.Search(len(runs), func(i int) bool { return runs[i].Last.Number >= p.Number }):] {
		if r.Last.Writer == p.Writer && r.fromRound <= p.Round && p.Round <= r.Last.Round {
			return r
		}
	}
	return nil
}

// Keys returns the streams in order, also those without a selected point.
func (c *Catalog) Keys() []Key { return sortedKeys(c.runs) }

// Sound reports whether the catalog has all ancestors of a point.
func (c *Catalog) Sound(p *Point) bool {
	r := c.runOf(p)
	return r != nil && r.sound
}

// Summary describes all points of a stream that have their ancestors, selected or not.
func (c *Catalog) Summary(k Key) (s Summary) {
	var lowest uint64
	for _, r := range c.runs[k] {
		switch first := r.Last.Number - uint64(r.Points); {
		case r.Last.Deleted:
			s.DeletedAt = r.Last.Time
		case !r.sound:
			s.DeletedAt = 0
		default:
			if s.Points == 0 || first < lowest {
				s.First = r.First
				lowest = first
			}
			s.Points += r.Points
			s.StoredBytes += r.StoredBytes
			s.Last = r.Last
			s.DeletedAt = 0
		}
	}
	return s
}

// Before returns the last point before a break in the history of p, if that had later sequences than p has. Otherwise it returns nil.
func (c *Catalog) Before(p *Point) (before *Point) {
	for _, r := range c.runs[p.Key] {
		if r.sound && r.Last.Number < p.Root {
			before = &r.Last
		}
	}
	if before == nil || before.Msgs == 0 || before.Last <= p.Last {
		return nil
	}
	return before
}

// StoredBytes returns the size of a point's own data in the repository.
func (p *Point) StoredBytes() uint64 {
	n := p.Parts[0].Size + p.Parts[1].Size
	for _, e := range p.Extents {
		n += e.Size
	}
	return n
}
