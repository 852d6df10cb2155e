package backuprepo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"peregrine/internal/seams/objects"
)

// Pruning is one pass, which folds the indexes that are older than Keep into a new base.
//
//	read the base ─▶ fold ─▶ repack ─▶ write the base ─▶ list ─▶ write heads, which commit it ─▶ list ─▶ remove objects
//
// Several servers may prune at once. The first listing lets at most one base of a generation through, and only one that
// follows the base in force. After the second listing, each later base descends from this one.
//
// A pass never decides that an object is damaged. It stops before an index or a base that it cannot read, and before a point without
// its parent, until an Audit has found that no point within Keep depends on them.
type Pruning struct {
	Repository *Repository
	Table      *Table
	Buffers    *Buffers
	PackBytes  int
	Now        int64
	Keep       time.Duration
	Random     func() uint64
	// Between, if set, is called between requests. It may write rounds with the same table and buffers.
	Between func() error
	// Allowed is asked before the commit. It tells that the server still is a part of the repository's owner.
	Allowed func() bool

	generation, random uint64
	base               *base
	states             map[Key][]state
	pinned             map[uint64]int  // counts the children in unfolded indexes of points that may have several
	urgent             map[string]bool // the packs of chains that have ended, and those with erased messages
	expired            notices         // the damage that the pass may remove
	dropped            []Point         // marks of deletions
	extents            int             // that were folded
	room               room
}

// foldedMax bounds the extents and points of one pass, and so its memory.
const foldedMax = 64 << 10

// Run returns the time at which the next pass has work, or 0 if only a new round will bring any. If the repository is full, Run tries
// again with less to write, see full.go. Errors: ErrChanged if another server prunes, and those of the store.
func (g *Pruning) Run(ctx context.Context) (due int64, err error) {
	fresh := *g
	if due, err = g.run(ctx); errors.Is(err, objects.ErrFull) {
		return fresh.runFull(ctx)
	}
	return due, err
}

func (g *Pruning) run(ctx context.Context) (due int64, err error) {
	p := g.Repository
	l, err := p.look(ctx)
	if err == nil {
		err = g.Table.follow(ctx, p, &l)
	}
	if err != nil {
		return 0, err
	}
	g.expired = g.Table.notices.expired(g.Now, g.Keep)
	var copies meta
	if l.meta.base() == "" {
		if copies, err = p.listCopies(ctx); err != nil {
			return 0, err
		}
	}
	g.base, err = p.readBase(ctx, l.meta.baseWith(copies))
	baseLost := errors.Is(err, ErrDamaged)
	switch {
	case baseLost && !g.mayDrop(l.meta.baseWith(copies)):
		return g.Now + int64(g.Keep)/8, nil
	case baseLost:
		g.foldIdleWriters(l.indexes)
	case err != nil:
		return 0, err
	}
	g.generation = max(l.meta.generation(), copies.generation()) + 1
	g.random = g.Random()
	g.states = map[Key][]state{}
	g.pinned = map[uint64]int{}
	g.urgent = map[string]bool{}
	for _, point := range g.base.points {
		g.states[point.Key] = append(g.states[point.Key], state{Point: point})
	}
	g.base.points = nil
	left := slices.DeleteFunc(slices.Clone(l.indexes), func(o object) bool { return o.round() <= g.base.folded[o.writer()] })
	stale := len(left) < len(l.indexes) // an earlier pass has not ended
	rest, err := g.foldAll(ctx, left)
	if err != nil {
		return 0, err
	}
	if due = g.nextDue(rest); len(rest) == len(left) && !stale && !baseLost && (due == 0 || due > g.Now) {
		return due, nil
	}
	g.settle(rest)
	packs, err := p.list(ctx, "packs")
	if err == nil && g.room.full {
		err = g.removeExpired(ctx, l.meta.base(), packs)
	}
	if err == nil && l.meta.newest(kindHeads).name == "" { // from now on, a base counts only with its commit
		err = g.Table.replaceHeads(ctx, p, l.meta, g.Now, g.Random())
	}
	if err == nil {
		err = g.repack(ctx, packs)
	}
	if err == nil {
		err = g.commit(ctx, l.meta.base(), packs)
	}
	if errors.Is(err, objects.ErrFull) {
		err = errors.Join(err, p.remove(ctx, g.room.uncommitted))
	}
	return g.nextDue(rest), err
}

// mayDrop reports whether the pass may go on without an object that it cannot read.
func (g *Pruning) mayDrop(name string) bool {
	g.Table.suspect(name)
	return g.expired.names(name)
}

// foldIdleWriters lets a pass remove the packs of writers whose indexes were all in a lost base.
func (g *Pruning) foldIdleWriters(indexes []object) {
	for writer, round := range g.Table.seen {
		last := object{numbers: [4]uint64{writer, round}}
		if last.time() < g.Now-2*int64(g.Keep) && !slices.ContainsFunc(indexes, func(o object) bool { return o.writer() == writer }) {
			g.base.folded[writer] = round
		}
	}
}

func (g *Pruning) nextDue(rest []object) (due int64) {
	sooner := func(at int64) { due = min(cmp.Or(due, at), at) }
	for _, o := range rest {
		if at := o.written(g.Keep) + int64(g.Keep); at > g.Now || g.extents >= foldedMax {
			sooner(at)
		} else { // it waits for a parent, or for damage to expire
			sooner(g.Now + int64(g.Keep)/8)
		}
	}
	for _, p := range g.base.packs {
		if p.dirty {
			sooner(p.time + int64(g.Keep))
		}
	}
	return due
}

func (g *Pruning) between() error {
	if g.Between == nil {
		return nil
	}
	return g.Between()
}

// readIndex returns nil for an unreadable index, and an empty one if its damage has expired.
func (g *Pruning) readIndex(ctx context.Context, name string) (*index, error) {
	x := new(index)
	switch err := g.Repository.read(ctx, name, x.code); {
	case errors.Is(err, objects.ErrNotFound):
		return nil, ErrChanged
	case errors.Is(err, ErrDamaged):
		x = nil
		if g.mayDrop(name) {
			x = new(index)
		}
	case err != nil:
		return nil, err
	}
	return x, g.between()
}

// foldAll folds the old indexes of a list, each writer's in order, and returns the others.
func (g *Pruning) foldAll(ctx context.Context, list []object) (rest []object, err error) {
	cutoff := g.Now - int64(g.Keep)
	if !slices.ContainsFunc(list, func(o object) bool { return o.written(g.Keep) <= cutoff }) {
		return list, nil
	}
	for _, o := range list {
		if !o.resumes() {
			continue
		}
		x, err := g.readIndex(ctx, o.name)
		if err != nil {
			return nil, err
		}
		if x == nil { // any point may be the parent of its points
			return list, nil
		}
		for _, p := range x.points {
			g.pinned[p.Parent]++
		}
	}
	slices.SortStableFunc(list, func(a, b object) int { return cmp.Compare(a.round(), b.round()) })
	for ; ; list = rest {
		rest = nil
		waits := map[uint64]bool{}
		for _, o := range list {
			folded := false
			if o.written(g.Keep) <= cutoff && !waits[o.writer()] && g.extents < foldedMax {
				if folded, err = g.fold(ctx, o); err != nil {
					return nil, err
				}
			}
			if !folded {
				rest = append(rest, o)
				waits[o.writer()] = true
			}
		}
		if len(rest) == len(list) {
			return rest, nil
		}
	}
}

// fold applies an index, unless the index, the one before it or the parent of a point is unreadable and may still be needed.
func (g *Pruning) fold(ctx context.Context, o object) (folded bool, err error) {
	x, err := g.readIndex(ctx, o.name)
	if err != nil || x == nil {
		return false, err
	}
	if before, ok := parseName(x.previous); ok && before.round() > g.base.folded[o.writer()] {
		switch _, err := g.Repository.get(ctx, before.name, 0, 0); {
		case err == nil:
			return false, fmt.Errorf("%w, or the listing lacks %s", ErrChanged, before.name)
		case !errors.Is(err, objects.ErrNotFound):
			return false, err
		case !g.mayDrop(before.name):
			return false, nil
		}
	}
	waits := func(p Point) bool {
		run := orphanRun{p.Key, o.writer(), o.round(), o.round()}
		return p.Parent != 0 && g.parentOf(&p) < 0 && !g.superseded(&p) && !g.expired.hasOrphans(run)
	}
	if slices.ContainsFunc(x.points, waits) {
		return false, nil
	}
	for i := range x.points {
		if o.resumes() {
			g.pinned[x.points[i].Parent]--
		}
		g.foldPoint(&x.points[i])
	}
	g.base.folded[o.writer()] = o.round()
	return true, nil
}

func (g *Pruning) parentOf(p *Point) int {
	return slices.IndexFunc(g.states[p.Key], func(s state) bool { return s.ID == p.Parent })
}

// superseded reports whether the base has a point that is at least as far as p.
func (g *Pruning) superseded(p *Point) bool {
	return slices.ContainsFunc(g.states[p.Key], func(s state) bool { return s.Number >= p.Number })
}

func (g *Pruning) foldPoint(p *Point) {
	list := g.states[p.Key]
	g.extents += 1 + len(p.Extents)
	switch i := g.parentOf(p); {
	case i >= 0:
		list = append(list, list[i].extend(p, len(list) > 1 || g.pinned[p.Parent] > 0))
	case p.Parent == 0:
		for _, ended := range list {
			for _, e := range ended.Extents {
				g.urgent[e.Pack] = true
			}
		}
		list = append(list, state{Point: *p})
	default:
		return
	}
	newest := slices.MaxFunc(list, func(a, b state) int { return Compare(&a.Point, &b.Point) }).Number
	g.states[p.Key] = slices.DeleteFunc(list, func(s state) bool { return s.Number < newest && g.pinned[s.ID] <= 0 })
}

// settle turns the states into the points of the new base. It drops deleted streams, and the branches of forks that
// none of the unfolded indexes can continue. The mark of a deletion stays until all earlier rounds are folded, because an index
// that was written late may still have a point of that stream.
func (g *Pruning) settle(unfolded []object) {
	writers := map[uint64]bool{}
	firstRound := uint64(math.MaxUint64)
	for _, o := range unfolded {
		writers[o.writer()] = true
		firstRound = min(firstRound, o.round())
	}
	for _, k := range sortedKeys(g.states) {
		list := g.states[k]
		slices.SortFunc(list, func(a, b state) int { return Compare(&b.Point, &a.Point) })
		for i := range list {
			s := &list[i]
			if i == 0 && s.Deleted && s.Round < firstRound && !slices.ContainsFunc(list, func(s state) bool { return g.pinned[s.ID] > 0 }) {
				g.dropped = append(g.dropped, s.Point)
				break
			}
			if i == 0 || g.pinned[s.ID] > 0 || (s.Number == list[0].Number && writers[s.Writer]) {
				s.settle()
				g.base.points = append(g.base.points, s.Point)
			}
		}
	}
	g.states = nil
}

// commit stores the base, and removes what it replaces. packs is a listing from before.
func (g *Pruning) commit(ctx context.Context, parent string, packs []object) error {
	p := g.Repository
	t := g.Table
	name := nameOf(kindBase, g.generation, g.random, 0, 0)
	g.room.uncommitted = slices.Insert(g.room.uncommitted, 0, name)
	data, err := p.encode(name, g.base.code)
	if err == nil {
		err = p.put(ctx, name, data)
	}
	if err != nil {
		return err
	}
	alone := func(m meta) bool {
		return m.has(name) && !slices.ContainsFunc(m, func(o object) bool {
			return o.kind == kindBase && o.generation() >= g.generation && o.name != name
		})
	}
	l, err := p.look(ctx)
	if err == nil {
		err = t.follow(ctx, p, &l)
	}
	if err != nil {
		return err
	}
	if !alone(l.meta) || l.meta.base() != parent || !g.Allowed() {
		return ErrChanged
	}
	for _, gone := range g.dropped {
		if h := t.heads[gone.Key]; h != nil && h.ID == gone.ID {
			delete(t.heads, gone.Key)
		}
	}
	g.room.uncommitted = nil // a write that fails may still commit them
	if err := t.store(ctx, p, nameOf(kindHeads, g.generation, g.random, uint64(g.Now), g.Random())); err != nil {
		t.loaded = false // it lacks the marks of deletions, which the repository may still have
		return err
	}
	m, err := p.list(ctx, "meta")
	if err != nil {
		return err
	}
	if !alone(m) {
		return ErrChanged
	}
	if !g.room.full {
		err = p.put(ctx, copyOf(name), data)
	}
	if errors.Is(err, objects.ErrFull) { // the next audit writes the copy
		err = nil
	}
	return errors.Join(err, g.removeGarbage(ctx, l.indexes, packs, m))
}

// isObsolete reports whether the base of this pass replaces an object, or whether a hold has ended.
func (g *Pruning) isObsolete(o object) bool {
	switch o.kind {
	case kindPack:
		if o.writer() == pruningWriter {
			return o.packGeneration() <= g.generation
		}
		return o.round() <= g.base.folded[o.writer()]
	case kindIndex:
		return o.round() <= g.base.folded[o.writer()]
	case kindBase, kindHeads:
		return o.generation() < g.generation
	case kindHold:
		return o.holdEnd() <= uint64(g.Now)
	}
	return false
}

// removeGarbage removes the indexes last, so that the next pass sees that this one has not ended.
func (g *Pruning) removeGarbage(ctx context.Context, indexes, packs, meta []object) error {
	needed := map[string]bool{}
	for _, p := range g.base.packs {
		needed[p.name] = true
	}
	g.Table.oldest = object{}
	for _, o := range indexes {
		if o.round() > g.base.folded[o.writer()] {
			g.Table.note(o)
		}
	}
	copies, err := g.Repository.listCopies(ctx)
	if err != nil {
		return err
	}
	var names []string
	for _, o := range copies {
		if g.isObsolete(o) {
			names = append(names, copyOf(o.name))
		}
	}
	for _, o := range slices.Concat(packs, meta, indexes) {
		if !needed[o.name] && g.isObsolete(o) {
			names = append(names, o.name)
		}
	}
	for part := range slices.Chunk(names, 1000) {
		if err := errors.Join(g.Repository.store.Delete(ctx, part), g.between()); err != nil {
			return fmt.Errorf("remove objects: %w", err)
		}
	}
	return nil
}
