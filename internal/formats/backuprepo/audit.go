package backuprepo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"peregrine/internal/seams/objects"
)

// An Audit reads the base and the indexes, and compares them with the heads and the listing of the packs. Only an audit declares
// damage; other readers name suspects for it.
//
//	suspected ─▶ confirmed: noticeDamage ─▶ full backups ─▶ noticeHealed ─▶ keep passes ─▶ pruned ─▶ notices removed
type Audit struct {
	Repository *Repository
	Table      *Table
	// Reads is the store for the bulk of the requests. It may write rounds with the same table between them.
	Reads  objects.Store
	Now    func() int64
	Keep   time.Duration
	Random func() uint64
	// Damage receives new damage, with the number of streams that need a full backup.
	Damage func(err error, streams int)
}

// findings is the result of one inspection.
type findings struct {
	notice
	causes   map[string]error // of objects
	packs    map[string]packNeed
	catalog  *Catalog
	suspects map[string]bool // of the table, at the start
}

// packNeed describes the references to a pack.
type packNeed struct {
	end  uint64 // of the last extent
	kept bool   // a point within keep is known to need the pack
}

// Run returns the packs that points refer to, without the damaged ones. Errors: ErrChanged, ErrKey, ErrVersion, and those of the store.
func (a *Audit) Run(ctx context.Context) ([]Pack, error) {
	t := a.Table
	f, err := a.inspect(ctx)
	if err == nil && a.isNews(f) { // one listing proves nothing
		f, err = a.inspect(ctx)
	}
	if err == nil {
		err = a.publish(ctx, f)
	}
	if err == nil {
		err = a.advanceHeads(ctx, f.catalog)
	}
	if err == nil {
		err = a.repairNotices(ctx)
	}
	if err == nil {
		err = a.repairMeta(ctx, f.catalog.meta)
	}
	if err == nil {
		err = a.repairCopies(ctx, f.catalog)
	}
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(t.suspects, func(name string, _ bool) bool { return f.suspects[name] })
	var packs []Pack
	for _, name := range slices.Sorted(maps.Keys(f.packs)) {
		packs = append(packs, Pack{name, f.packs[name].end})
	}
	return packs, nil
}

func (a *Audit) isNews(f *findings) bool {
	known := a.Table.notices.ofType(noticeDamage)
	ended := map[chain]bool{}
	for _, n := range known {
		for _, e := range n.chains {
			ended[e.chain] = true
		}
	}
	unknownChain := slices.ContainsFunc(f.chains, func(e endedChain) bool { return !ended[e.chain] })
	unknownRun := slices.ContainsFunc(f.orphans, func(r orphanRun) bool {
		r.to = r.from // a run grows until its writer reads the notice
		return !a.Table.notices.hasOrphans(r)
	})
	return unknownChain || unknownRun || slices.ContainsFunc(f.objects, func(name string) bool { return !known.names(name) })
}

func (a *Audit) inspect(ctx context.Context) (*findings, error) {
	l, err := a.Repository.look(ctx)
	if err == nil {
		err = a.Table.follow(ctx, a.Repository, &l)
	}
	if err != nil {
		return nil, err
	}
	heads := a.Table.Select(func(*Head) bool { return true }) // the catalog is newer, so it must have them all
	f := &findings{causes: map[string]error{}, packs: map[string]packNeed{}, suspects: maps.Clone(a.Table.suspects)}
	reader := &Repository{store: a.Reads, keys: a.Repository.keys}
	cutoff := a.Now() - int64(a.Keep)
	f.catalog, err = reader.readCatalog(ctx, ReadOptions{
		Selected: func(p *Point) bool { return p.Time <= cutoff },
		Newest:   func(Key) int { return 1 },
		visit: func(p *Point) {
			for e := range p.allExtents() {
				need := f.packs[e.Pack]
				f.packs[e.Pack] = packNeed{end: max(need.end, e.Offset+e.Size), kept: need.kept || p.Time > cutoff}
			}
		},
	})
	if err != nil {
		return nil, err
	}
	f.checkIndexes()
	sound := f.checkChains(heads)
	bad, err := f.checkPacks(ctx, a.Table.notices)
	if err == nil && len(bad) > 0 {
		err = f.tracePacks(ctx, bad, sound)
	}
	if len(f.causes)+len(f.chains)+len(f.orphans)+len(bad) > 0 {
		pruned, listErr := f.catalog.Pruned(ctx)
		if pruned || f.catalog.meta.base() != l.meta.base() {
			return nil, ErrChanged
		}
		err = errors.Join(err, listErr)
	}
	f.objects = slices.Sorted(maps.Keys(f.causes))
	return f, err
}

func (f *findings) checkIndexes() {
	c := f.catalog
	for _, err := range c.Damage {
		f.causes[objectOf(err)] = err
	}
	for name := range f.suspects {
		if o, _ := parseName(name); o.kind == kindIndex && o.round() > c.folded[o.writer()] && !listed(c.indexes, name) {
			f.causes[name] = missing(name)
		}
	}
}

// checkChains finds the orphans, and the streams whose newest point is lost or an orphan. It returns the other newest points.
func (f *findings) checkChains(heads []*Head) (sound []*Point) {
	c := f.catalog
	ended := map[Key]bool{}
	end := func(p *Point, lostAt int64) {
		ended[p.Key] = true
		f.chains = append(f.chains, endedChain{chainOf(p), max(c.Summary(p.Key).Last.Time, p.beginning()), lostAt})
	}
	for _, h := range heads {
		if c.lacks(h) {
			end(&h.Point, h.Time)
		}
	}
	for _, k := range c.Keys() {
		var newest *run
		for _, r := range c.runs[k] {
			if c.passed(&r.Last) {
				continue
			}
			newest = r
			if !r.sound {
				f.orphans = append(f.orphans, orphanRun{k, r.Last.Writer, r.fromRound, r.Last.Round})
			}
		}
		switch {
		case ended[k], newest == nil:
		case newest.sound:
			sound = append(sound, &newest.Last)
		default:
			end(&newest.Last, 0)
		}
	}
	return sound
}

// checkPacks reads the packs that are suspect, absent from the listing or too short, and returns the damaged ones.
func (f *findings) checkPacks(ctx context.Context, known notices) (map[string]error, error) {
	repository := f.catalog.repository
	list, err := repository.list(ctx, "packs")
	if err != nil {
		return nil, err
	}
	sizes := make(map[string]uint64, len(list))
	for _, o := range list {
		sizes[o.name] = uint64(o.size)
	}
	bad := map[string]error{}
	for _, name := range slices.Sorted(maps.Keys(f.packs)) {
		switch end := f.packs[name].end; {
		case known.names(name):
			bad[name] = damaged(name, "an earlier verification has found that")
		case f.suspects[name] || sizes[name] < end:
			if err := repository.verifyPack(ctx, Pack{name, end}); errors.Is(err, ErrDamaged) {
				bad[name] = err
			} else if err != nil {
				return nil, err
			}
		}
	}
	return bad, nil
}

// tracePacks ends the chains whose newest points need a damaged pack. A pack that only expired points need is no damage, because
// a full repository removes such packs early.
func (f *findings) tracePacks(ctx context.Context, bad map[string]error, newest []*Point) error {
	c := f.catalog
	points := slices.Clone(newest)
	for _, k := range c.Keys() {
		if oldest := c.Streams[k]; len(oldest) > 0 && c.Sound(oldest[0]) {
			points = append(points, oldest[0])
		}
	}
	previous := map[Key]Point{}
	soundAt := map[chain]int64{}
	c.options.visit = func(p *Point) {
		at := p.beginning()
		if parent := previous[p.Key]; p.Parent != 0 && parent.ID == p.Parent {
			at = parent.Time
		}
		previous[p.Key] = Point{ID: p.ID, Time: p.Time}
		for e := range p.allExtents() {
			if earlier, found := soundAt[chainOf(p)]; bad[e.Pack] != nil && (!found || at < earlier) {
				soundAt[chainOf(p)] = at
			}
		}
	}
	folds, err := c.fold(ctx, points, true)
	if err != nil {
		return err
	}
	for i, fold := range folds {
		affected := false
		for name := range fold.layout().packs() {
			if bad[name] != nil {
				affected = true
				f.causes[name] = bad[name]
			}
		}
		id := chainOf(points[i])
		if affected && i < len(newest) {
			f.chains = append(f.chains, endedChain{chain: id, soundAt: soundAt[id]})
		}
	}
	for name, err := range bad {
		if f.packs[name].kept {
			f.causes[name] = err
		}
		delete(f.packs, name)
	}
	return nil
}

// publish moves the damage one step on, see Audit.
func (a *Audit) publish(ctx context.Context, f *findings) error {
	t := a.Table
	var err error
	switch {
	case a.isNews(f):
		t.applyDamage(&f.notice) // this server must know also if the repository refuses the notice
		a.Damage(f.describe(t.notices), len(f.chains))
		err = a.Repository.writeNotice(ctx, &f.notice, noticeDamage, a.Now(), a.Random())
	case len(f.chains) == 0 && len(t.heads) > 0 && !t.notices.ofType(noticeHealed).cover(&f.notice):
		err = a.Repository.writeNotice(ctx, &f.notice, noticeHealed, a.Now(), a.Random())
	default:
		obsolete := a.obsolete(f)
		if len(obsolete) == 0 {
			return nil
		}
		err = a.Repository.remove(ctx, obsolete)
	}
	if err != nil {
		return err
	}
	return t.Refresh(ctx, a.Repository)
}

// obsolete returns the notices whose chains have ended and whose damage is gone.
func (a *Audit) obsolete(f *findings) (names []string) {
	for _, n := range a.Table.notices {
		open := slices.ContainsFunc(n.chains, func(e endedChain) bool { return a.Table.continues(e.chain) })
		orphaned := slices.ContainsFunc(f.orphans, func(r orphanRun) bool {
			r.to = r.from
			return n.hasOrphans(r)
		})
		if f.catalog.meta.has(n.name) && !open && !orphaned && !slices.ContainsFunc(f.objects, n.names) {
			names = append(names, n.name)
		}
	}
	return names
}

// describe returns the new damage as one error.
func (f *findings) describe(known notices) error {
	switch names := slices.DeleteFunc(slices.Clone(f.objects), known.names); len(names) {
	case 0:
		return fmt.Errorf("restore points are %w: an object that they need is lost", ErrDamaged)
	case 1:
		return f.causes[names[0]]
	default:
		return fmt.Errorf("%w; so are %d more objects", f.causes[names[0]], len(names)-1)
	}
}

// advanceHeads handles indexes that the table has skipped as damaged, and that are readable again. Their points may have higher
// numbers than the later ones, which pruning would then drop. So these streams get a full backup with a number above both.
func (a *Audit) advanceHeads(ctx context.Context, c *Catalog) error {
	t := a.Table
	request := new(notice)
	for _, k := range c.Keys() {
		p := &c.runs[k][len(c.runs[k])-1].Last
		if h := t.heads[k]; h != nil && h.Number < p.Number && p.Round <= t.seen[p.Writer] {
			t.heads[k] = headOf(p, nil)
			t.heads[k].Broken = true
			request.chains = append(request.chains, endedChain{chain: chainOf(p)})
		}
	}
	if len(request.chains) == 0 {
		return nil
	}
	err := t.Save(ctx, a.Repository, a.Now(), a.Random())
	if err != nil {
		t.loaded = false // the next audit must find the difference again
		return err
	}
	if err := a.Repository.writeNotice(ctx, request, noticeRequest, a.Now(), a.Random()); err != nil { // for idle members
		return err
	}
	return t.Refresh(ctx, a.Repository)
}

// repairNotices replaces the notices that were damaged after the table has read them. A restore needs them too.
func (a *Audit) repairNotices(ctx context.Context) error {
	for _, n := range a.Table.notices {
		data, err := a.Repository.get(ctx, n.name, 0, 0)
		switch {
		case errors.Is(err, objects.ErrNotFound):
		case looksDamaged(n.name, 0, data, err):
			a.Damage(damaged(n.name, "wrong checksum"), 0)
			if err := a.Repository.writeNotice(ctx, n, n.noticeType(), n.time(), a.Random()); err != nil {
				return err
			}
			if err := a.Repository.remove(ctx, []string{n.name}); err != nil {
				return err
			}
		case err != nil:
			return err
		}
	}
	return nil
}

// repairMeta writes damaged heads and marks again. No restore point depends on their content.
func (a *Audit) repairMeta(ctx context.Context, m meta) error {
	for _, o := range m {
		isHeads := o.name == m.newest(kindHeads).name
		if !isHeads && (!o.isMark() || m.contested(o)) {
			continue
		}
		data, err := a.Repository.get(ctx, o.name, 0, 0)
		switch {
		case errors.Is(err, objects.ErrNotFound), err == nil && Intact(o.name, 0, data):
			continue
		case err != nil && !errors.Is(err, ErrDamaged):
			return err
		case isHeads:
			err = a.Table.Save(ctx, a.Repository, a.Now(), a.Random())
		default:
			err = a.Repository.mark(ctx, o.name)
		}
		a.Damage(damaged(o.name, "wrong checksum"), 0)
		if err != nil {
			return err
		}
	}
	return nil
}

// contested reports whether an object is a claim whose time decides between two owners, so that it must not be written again.
func (m meta) contested(claim object) bool {
	return claim.kind == kindOwner &&
		slices.ContainsFunc(m, func(o object) bool {
			return o.kind == kindOwner && o.epoch() == claim.epoch() && o.owner() != claim.owner()
		})
}
