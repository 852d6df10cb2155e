package backuprepo

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"peregrine/internal/seams/objects"
	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// Check reads all data, and returns the damage, with that of the catalog. progress gets the size of each extent, from any
// goroutine. Damage may also be the work of pruning, see Pruned.
func (c *Catalog) Check(ctx context.Context, progress func(bytes uint64)) (damage []error, err error) {
	k := &checker{Catalog: c, progress: progress, before: map[Key]uint64{}, orphaned: map[Key]bool{}, told: map[string]bool{}}
	for _, err := range c.Damage {
		k.note(err)
	}
	for _, step := range []func(context.Context) error{k.checkMeta, k.checkPoints, k.checkNewest, k.checkCopies} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	return k.damage, nil
}

// checker is one run of Check.
type checker struct {
	*Catalog
	progress func(uint64)
	waiting  []checked
	before   map[Key]uint64 // the last sequence of the point that was read last
	orphaned map[Key]bool   // the loss of a parent is reported

	damage []error
	told   map[string]bool
}

// checked is a point with the last sequence of its parent.
type checked struct {
	Point
	after uint64
}

// note records damage once, and returns any other error.
func (k *checker) note(err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	if text := err.Error(); !k.told[text] {
		k.damage = append(k.damage, err)
		k.told[text] = true
	}
	return nil
}

func (k *checker) checkMeta(ctx context.Context) error {
	for _, o := range k.meta {
		var err error
		if o.isMark() {
			err = k.repository.read(ctx, o.name, func(*coder) {})
		} else if o.name == k.meta.newest(kindHeads).name {
			err = k.checkHeads(ctx)
		}
		if !errors.Is(err, objects.ErrNotFound) && k.note(err) != nil { // newer heads replace older ones
			return err
		}
	}
	return nil
}

func (k *checker) checkHeads(ctx context.Context) error {
	lost, err := k.lostHeads(ctx)
	for _, h := range lost {
		_ = k.note(fmt.Errorf("point %d of stream '%s' is %w: its index is lost", h.Number, h.Key, ErrDamaged)) // it is only damage
	}
	return err
}

// lostHeads returns the stored heads whose points the catalog lacks.
func (c *Catalog) lostHeads(ctx context.Context) ([]Head, error) {
	h := heads{seen: rounds{}}
	if name := c.meta.newest(kindHeads).name; name != "" {
		if err := c.repository.read(ctx, name, h.code); err != nil {
			return nil, err
		}
	}
	ahead := slices.DeleteFunc(h.list, func(h Head) bool { return !c.lacks(&h) })
	if len(ahead) == 0 {
		return nil, nil
	}
	newer, err := c.repository.list(ctx, "points") // the catalog's listing may be older than the heads
	if err != nil {
		return nil, err
	}
	newer = slices.DeleteFunc(newer, func(o object) bool { return listed(c.indexes, o.name) })
	return slices.DeleteFunc(ahead, func(h Head) bool {
		return slices.ContainsFunc(newer, func(o object) bool { return o.writer() == h.Writer && o.round() == h.Round })
	}), nil
}

// waitingMax is the number of points that are checked at the same time.
const waitingMax = 256

func (k *checker) checkPoints(ctx context.Context) error {
	take := func(points []Point, err error) error {
		err = k.note(err)
		for i := 0; i < len(points) && err == nil; i++ {
			k.add(&points[i])
			if len(k.waiting) == waitingMax {
				err = k.checkWaiting(ctx)
			}
		}
		return err
	}
	b, err := k.repository.readBase(ctx, k.meta.base())
	if err = take(b.points, err); err == nil {
		err = k.scan(ctx, k.indexes, nil, func(x *index, err error) error { return take(x.points, err) })
	}
	if err != nil {
		return err
	}
	return k.checkWaiting(ctx)
}

func (k *checker) add(p *Point) {
	r := k.runOf(p)
	if r == nil || k.passed(p) {
		return
	}
	next := checked{Point: *p}
	if p.Round != r.fromRound {
		next.after = k.before[p.Key]
	} else if r.parent != nil {
		next.after = r.parent.Last.Last
	}
	k.waiting = append(k.waiting, next)
	k.before[p.Key] = p.Last
}

func (k *checker) checkWaiting(ctx context.Context) error {
	errs := make([]error, len(k.waiting))
	k.options.each(len(errs), func(i int) { errs[i] = k.checkPoint(ctx, &k.waiting[i]) })
	for i, err := range errs {
		p := &k.waiting[i].Point
		if err == nil && !k.Sound(p) && !k.orphaned[p.Key] {
			err = fmt.Errorf("a point is %w: the index with its parent is lost", ErrDamaged)
			k.orphaned[p.Key] = true
		}
		if err != nil && k.note(fmt.Errorf("stream '%s', point %d: %w", p.Key, p.Number, err)) != nil {
			return err
		}
	}
	k.waiting = k.waiting[:0]
	return nil
}

// checkPoint reads the extents of a point, which must have all messages that are new in it.
func (k *checker) checkPoint(ctx context.Context, p *checked) error {
	var wanted seqset.Set
	p.Added.addTo(&wanted)
	missing := wanted.CountIn(p.after+1, seqMax)
	for _, e := range p.Extents {
		err := k.repository.readMessages(ctx, &e, func(m *store.Message) error {
			if wanted.Contains(uint64(m.Seq)) {
				missing--
			}
			return nil
		})
		if err != nil {
			return err
		}
		k.progress(e.Size)
	}
	for _, e := range p.Parts {
		if e.Pack == "" {
			continue
		}
		if _, err := k.repository.readPart(ctx, &e); err != nil {
			return err
		}
		k.progress(e.Size)
	}
	if missing != 0 && k.Sound(&p.Point) {
		return fmt.Errorf("the point is %w: its packs lack %d messages", ErrDamaged, missing)
	}
	return nil
}

// checkNewest applies the changes of the chains that end in the newest points.
func (k *checker) checkNewest(ctx context.Context) error {
	var newest []*Point
	for _, key := range k.Keys() {
		for _, r := range slices.Backward(k.runs[key]) {
			if r.sound {
				newest = append(newest, &r.Last)
				break
			}
		}
	}
	folds, err := k.fold(ctx, newest, false)
	if err != nil {
		return k.note(err)
	}
	for _, f := range folds {
		_ = k.note(f.check()) // it is only damage
	}
	return nil
}
