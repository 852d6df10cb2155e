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

// A Head is the newest point of a stream, as far as its successor needs it. It is Whole and has no extents.
type Head struct {
	state
	// Broken means that the chain cannot be restored, so the next point must be complete.
	Broken bool
}

// headOf returns the head for a point. present has all messages of the stream.
func headOf(p *Point, present Seqs) *Head {
	h := &Head{Point: *p}
	h.Whole = true
	h.Added = present
	h.Removed = nil
	h.Extents = nil
	h.Parts = [2]Extent{}
	return h
}

// Gone reports whether the repository has a sound mark of the stream's deletion.
func (h *Head) Gone() bool { return h.Deleted && !h.Broken }

// Present returns the messages of the stream.
func (h *Head) Present() Seqs {
	h.settle()
	return h.Added
}

// A Table has the head of each stream in a repository. Its cost follows the number of streams, and not that of points.
type Table struct {
	heads map[Key]*Head
	seen  rounds
	health

	loaded bool
	behind bool              // the last reading of the indexes has failed
	source string            // the heads that the table began with; may be empty
	newest map[uint64]object // the last index of each writer
	oldest object            // of the indexes; without a name if there is none

	saved   rounds   // seen, as source has it. While source is in force, pruning removes no later index
	applied []string // the indexes that the table has beyond source
}

// Head returns the head of a stream, or nil.
func (t *Table) Head(k Key) *Head { return t.heads[k] }

// Select returns the heads for which wanted is true, ordered by stream.
func (t *Table) Select(wanted func(*Head) bool) (list []*Head) {
	for _, h := range t.heads {
		if wanted(h) {
			list = append(list, h)
		}
	}
	slices.SortFunc(list, func(a, b *Head) int { return a.Key.Compare(b.Key) })
	return list
}

// Current reports whether the table has been read completely, and nobody has stored newer heads.
func (t *Table) Current(a Access) bool {
	return t.loaded && !t.behind && t.source == a.Heads && t.HasNotices(a)
}

// Oldest returns the time from which the oldest index ages, as far as the table knows one.
func (t *Table) Oldest(keep time.Duration) (at int64, ok bool) {
	return t.oldest.written(keep), t.oldest.name != ""
}

// Newest returns the time at which the repository has stored its last index, or 0.
func (t *Table) Newest() (at int64) {
	for _, o := range t.newest {
		at = max(at, o.modified)
	}
	return at
}

// Bytes estimates the size of the object that Save writes.
func (t *Table) Bytes() (n int64) {
	for _, h := range t.heads {
		n += 128 + int64(len(h.Added))
	}
	return n
}

// Refresh reads what other writers have stored. Errors: ErrChanged, ErrKey, ErrVersion, and those of the store.
func (t *Table) Refresh(ctx context.Context, p *Repository) error {
	l, err := p.look(ctx)
	if err != nil {
		return err
	} else if !t.loaded && len(l.indexes) > 0 {
		return t.begin(ctx, p, &l)
	}
	return t.follow(ctx, p, &l)
}

// ReadTable returns the present heads. Errors: those of Refresh.
func (p *Repository) ReadTable(ctx context.Context) (*Table, error) {
	for range attemptsMax {
		t := new(Table)
		if err := t.Refresh(ctx, p); !errors.Is(err, ErrChanged) {
			return t, err
		}
	}
	return nil, ErrChanged
}

// begin reads a repository for the first time. It may be a copy that was made under a running server, and has indexes without their packs.
func (t *Table) begin(ctx context.Context, p *Repository, l *listing) error {
	packs, err := p.list(ctx, "packs") // after the indexes, which are stored last
	if err != nil {
		return err
	}
	lacking := map[Key]uint64{} // the newest root, by stream
	absent := func(e Extent) bool { return e.Pack != "" && !listed(packs, e.Pack) }
	err = t.followWith(ctx, p, l, func(point *Point) {
		if slices.ContainsFunc(point.Extents, absent) || slices.ContainsFunc(point.Parts[:], absent) {
			lacking[point.Key] = max(lacking[point.Key], point.Root)
		}
	})
	if err == nil && len(lacking) > 0 {
		var m meta
		if m, err = p.list(ctx, "meta"); err == nil && m.newest(kindHeads).name != t.source { // pruning may have removed the packs
			err = ErrChanged
		}
	}
	if err != nil {
		t.loaded = false
		return err
	}
	for key, root := range lacking {
		t.breakChain(&Point{Key: key, Root: root})
	}
	return nil
}

func (t *Table) follow(ctx context.Context, p *Repository, l *listing) error {
	return t.followWith(ctx, p, l, func(*Point) {})
}

// followWith applies the indexes that the table lacks, and calls visit for their points.
func (t *Table) followWith(ctx context.Context, p *Repository, l *listing, visit func(*Point)) error {
	for _, name := range t.applied {
		if l.lacks(name) && l.meta.newest(kindHeads).name == t.source {
			t.suspect(name)
		}
	}
	if name := l.meta.newest(kindHeads).name; !t.loaded || name != t.source || slices.ContainsFunc(t.applied, l.lacks) {
		if err := t.load(ctx, p, name, l.meta.base()); err != nil {
			return err
		}
	}
	t.oldest = object{}
	t.behind = true
	for _, o := range l.indexes {
		t.note(o)
		if o.round() <= t.seen[o.writer()] {
			continue
		}
		var x index
		switch err := p.read(ctx, o.name, x.code); {
		case errors.Is(err, objects.ErrNotFound):
			return ErrChanged
		case errors.Is(err, ErrDamaged): // the children of its points break their chains
			x.points = nil
			t.suspect(o.name)
		case err != nil:
			return err
		}
		for i := range x.points {
			visit(&x.points[i])
			t.apply(&x.points[i])
		}
		t.seen[o.writer()] = o.round()
		t.applied = append(t.applied, o.name)
	}
	list, err := p.readNotices(ctx, l.meta, t.notices)
	if err != nil {
		return err
	}
	t.applyNotices(list)
	t.behind = false
	return nil
}

// Lost reports whether the repository has lost an index that it had stored. That takes one request for a sound repository. It is false
// if the heads have that index, or if the table is outdated.
func (t *Table) Lost(ctx context.Context, p *Repository, name string) (bool, error) {
	if o, ok := parseName(name); !ok || o.kind != kindIndex || !t.loaded || o.round() <= t.saved[o.writer()] {
		return false, nil
	}
	for range readsMax {
		if _, err := p.store.Get(ctx, name, 0, 1); err == nil {
			return false, nil
		} else if errors.Is(err, objects.ErrUnreadable) {
			t.suspect(name)
			return false, nil
		} else if !errors.Is(err, objects.ErrNotFound) {
			return false, fmt.Errorf("read %s: %w", name, err)
		}
	}
	m, err := p.list(ctx, "meta")
	return err == nil && meta(m).newest(kindHeads).name == t.source, err
}

func (t *Table) note(o object) {
	if o.round() >= t.newest[o.writer()].round() {
		t.newest[o.writer()] = o
	}
	if t.oldest.name == "" || o.modified < t.oldest.modified {
		t.oldest = o
	}
}

// load begins with stored heads, or with the base if they cannot be read.
func (t *Table) load(ctx context.Context, p *Repository, name, baseName string) error {
	h := heads{seen: rounds{}}
	err := ErrDamaged
	if name != "" {
		err = p.read(ctx, name, h.code)
	}
	switch {
	case errors.Is(err, objects.ErrNotFound):
		return ErrChanged
	case errors.Is(err, ErrDamaged):
		b, err := p.readBase(ctx, baseName)
		if err != nil && !errors.Is(err, ErrDamaged) {
			return err
		}
		*t = Table{heads: map[Key]*Head{}, seen: b.folded, health: t.health}
		if name != "" {
			t.suspect(name)
		}
		for i := range b.points {
			t.apply(&b.points[i])
		}
	case err != nil:
		return err
	default:
		*t = Table{heads: make(map[Key]*Head, len(h.list)), seen: h.seen, health: t.health}
		for _, head := range h.list {
			t.heads[head.Key] = &head
		}
	}
	t.loaded = true
	t.source = name
	t.newest = map[uint64]object{}
	t.saved = maps.Clone(t.seen)
	return nil
}

// readBase returns an empty base for an empty name, and with an error.
func (p *Repository) readBase(ctx context.Context, name string) (*base, error) {
	b := &base{folded: rounds{}}
	if name == "" {
		return b, nil
	}
	if err := p.read(ctx, name, b.code); err != nil {
		return &base{folded: rounds{}}, err
	}
	return b, nil
}

// changesMax bounds the changes that a head collects before it applies them.
const changesMax = 64

func (t *Table) apply(p *Point) {
	old, h := t.heads[p.Key], headOf(p, p.Added)
	switch {
	case !t.enter(h), p.Whole:
	case old == nil || old.ID != p.Parent:
		h.Broken = true
		t.suspect("")
	default:
		h.Added, h.changes, h.Broken = old.Added, append(old.changes, change{p.Added, p.Removed}), old.Broken
		if len(h.changes) >= changesMax {
			h.settle()
		}
	}
}

// enter makes h the head of its stream, unless the table has a later one.
func (t *Table) enter(h *Head) bool {
	old := t.heads[h.Key]
	if old != nil && Compare(&h.Point, &old.Point) <= 0 {
		return false
	}
	h.Broken = old != nil && old.Broken && old.Root == h.Root
	t.heads[h.Key] = h
	return true
}

// breakChain marks the head of a stream if it depends on a point that cannot be restored.
func (t *Table) breakChain(p *Point) {
	if h := t.heads[p.Key]; h != nil && !h.Deleted && h.Root == p.Root {
		h.Broken = true
	}
}

// Save refreshes the table and stores it, so that other servers need not read the indexes so far.
func (t *Table) Save(ctx context.Context, p *Repository, now int64, random uint64) error {
	l, err := p.look(ctx)
	if err == nil {
		err = t.follow(ctx, p, &l)
	}
	if err != nil {
		return err
	}
	return t.replaceHeads(ctx, p, l.meta, now, random)
}

// replaceHeads stores the table for the base in force.
func (t *Table) replaceHeads(ctx context.Context, p *Repository, m meta, now int64, random uint64) error {
	b, _ := parseName(m.base())
	before := m.newest(kindHeads)
	name := nameOf(kindHeads, b.generation(), b.baseID(), max(uint64(now), before.headsTime()+1), random)
	if err := t.store(ctx, p, name); err != nil || before.name == "" {
		return err
	}
	return p.store.Delete(ctx, []string{before.name})
}

func (t *Table) store(ctx context.Context, p *Repository, name string) error {
	h := heads{seen: maps.Clone(t.seen), list: make([]Head, 0, len(t.heads))}
	for _, k := range sortedKeys(t.heads) {
		t.heads[k].settle()
		h.list = append(h.list, *t.heads[k])
	}
	err := p.write(ctx, name, h.code)
	if err == nil {
		t.source = name
		t.saved = h.seen
		t.applied = nil
	}
	return err
}
