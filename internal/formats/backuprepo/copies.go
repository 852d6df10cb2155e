package backuprepo

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path"
	"slices"

	"peregrine/internal/seams/objects"
)

// Frames do not name their streams, so packs are useless without their index or base. Each index and base therefore has a copy with
// the same bytes, which a salvage reads. A copy is written after its original, so it also reveals the loss of a writer's newest index.
// No point depends on a copy: release 0.2.0 writes none, and a full repository may refuse it. An audit adds those.

const copiesFolder = "copies"

func copyOf(name string) string { return path.Join(copiesFolder, path.Base(name)) }

// putCopy ignores a failure, because the original is stored and counts.
func (p *Repository) putCopy(ctx context.Context, name string, data []byte) {
	_ = p.put(ctx, copyOf(name), data)
}

func (p *Repository) getCopy(ctx context.Context, name string) ([]byte, error) {
	return confirm(name, 0, 0, func() ([]byte, error) { return p.store.Get(ctx, copyOf(name), 0, 0) })
}

// listCopies returns the originals of all copies, ordered by name.
func (p *Repository) listCopies(ctx context.Context) ([]object, error) {
	return p.listAs(ctx, copiesFolder, func(name string) (object, bool) {
		if o, ok := parseName("points/" + path.Base(name)); ok {
			return o, true
		}
		o, ok := parseName("meta/" + path.Base(name))
		return o, ok && o.kind == kindBase
	})
}

// PutBack writes an index that is Lost again from its copy, and then the lost ones before it. It stops at the first one for which
// that fails, as in a repository that has gone back together with its copies. The caller must then renew the claim.
func (t *Table) PutBack(ctx context.Context, p *Repository, name string) {
	for lost := true; lost; {
		var x index
		data, err := p.getCopy(ctx, name)
		if err != nil || p.decode(name, slices.Clone(data), x.code) != nil || p.put(ctx, name, data) != nil || x.previous >= name {
			return
		}
		name = x.previous
		lost, _ = t.Lost(ctx, p, name) // the next audit finds what is left
	}
}

// baseWith returns the name of the base in force. If the folder meta has lost both the base and the heads, a copy still tells that
// name, because only a committed base gets one.
func (m meta) baseWith(copies []object) string {
	return cmp.Or(m.base(), meta(copies).newest(kindBase).name)
}

// pointsInCopy returns the points of an index or a base, or none if it has no readable copy. Errors: those of the store.
func (c *Catalog) pointsInCopy(ctx context.Context, o object) ([]Point, error) {
	if !listed(c.copies, o.name) {
		return nil, nil
	}
	var x index
	b := base{folded: rounds{}}
	code := x.code
	if o.kind == kindBase {
		code = b.code
	}
	data, err := c.repository.getCopy(ctx, o.name)
	if err == nil {
		err = c.repository.decode(o.name, data, code)
	}
	if errors.Is(err, ErrDamaged) || c.skips(err) {
		return nil, nil
	}
	return append(b.points, x.points...), err
}

// needs reports whether an object is the base of the catalog, or an index that this base does not replace.
func (c *Catalog) needs(o object) bool {
	return o.name == c.meta.baseWith(c.copies) || (o.kind == kindIndex && o.round() > c.folded[o.writer()])
}

// findLostIndexes compares the copies with the indexes. A salvage then reads the copies of the lost ones.
func (c *Catalog) findLostIndexes() {
	present := c.indexes
	for _, o := range c.copies {
		switch {
		case o.kind != kindIndex || !c.needs(o) || listed(present, o.name):
		case c.options.Salvage:
			c.indexes = append(c.indexes, o)
		default:
			c.Damage = append(c.Damage, missing(o.name))
		}
	}
	slices.SortFunc(c.indexes, func(a, b object) int { return cmp.Compare(a.name, b.name) })
}

// orCopy returns the result of reading an index or a base. A salvage replaces a damaged result by the copy.
func (c *Catalog) orCopy(ctx context.Context, name string, data []byte, err error) ([]byte, error) {
	if !c.options.Salvage || !looksDamaged(name, 0, data, err) || !listed(c.copies, name) {
		return data, err
	}
	data, err = c.repository.getCopy(ctx, name)
	if err == nil && Intact(name, 0, data) {
		c.recovered[name] = true
	}
	return data, err
}

// Recovered returns the damaged objects whose copies a salvage has read.
func (c *Catalog) Recovered() []string { return slices.Sorted(maps.Keys(c.recovered)) }

// readBase returns an empty base if there is none, and with an error.
func (c *Catalog) readBase(ctx context.Context) (*base, error) {
	name := c.meta.baseWith(c.copies)
	b, err := c.repository.readBase(ctx, name)
	if err == nil {
		return b, nil
	}
	data, err := c.orCopy(ctx, name, nil, err)
	if err == nil {
		err = c.repository.decode(name, data, b.code)
	}
	if err != nil {
		return &base{folded: rounds{}}, err
	}
	return b, nil
}

// keepRecovered adds the selected points from copies to Streams. A server that has missed an index has used the numbers of its points
// again. Such a point must not hide the server's later ones.
func (c *Catalog) keepRecovered(recovered map[Key][]*Point) {
	for _, k := range sortedKeys(recovered) {
		for _, p := range recovered[k] {
			if !slices.ContainsFunc(c.Streams[k], func(later *Point) bool { return later.Round > p.Round && Compare(later, p) < 0 }) {
				c.keep(c.Streams, p)
			}
		}
	}
}

// damagedCopies returns the originals whose copies are unreadable or have a wrong checksum.
func (c *Catalog) damagedCopies(ctx context.Context) ([]string, error) {
	names := make([]string, len(c.copies))
	errs := make([]error, len(c.copies))
	for from := 0; from < len(names); from += aheadMax {
		n := min(aheadMax, len(names)-from)
		c.options.each(n, func(i int) {
			o := c.copies[from+i]
			if !c.needs(o) {
				return
			}
			data, err := c.repository.getCopy(ctx, o.name)
			switch {
			case errors.Is(err, objects.ErrNotFound):
			case looksDamaged(o.name, 0, data, err):
				names[from+i] = o.name
			default:
				errs[from+i] = err
			}
		})
		if err := cmp.Or(errs[from : from+n]...); err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" }), nil
}

func (k *checker) checkCopies(ctx context.Context) error {
	names, err := k.damagedCopies(ctx)
	for _, name := range names {
		_ = k.note(damaged(copyOf(name), "wrong checksum")) // it is only damage
	}
	return err
}

// repairCopies replaces damaged copies, and writes missing ones. It removes those of lost indexes that have expired, because
// pruning never passes the last round of a writer.
func (a *Audit) repairCopies(ctx context.Context, c *Catalog) error {
	names, err := c.damagedCopies(ctx)
	if err != nil {
		return err
	}
	var useless []string
	for _, name := range names {
		a.Damage(damaged(copyOf(name), "wrong checksum"), 0)
		useless = append(useless, copyOf(name))
	}
	expired := a.Table.notices.expired(a.Now(), a.Keep)
	for _, o := range c.copies {
		if o.kind == kindIndex && expired.names(o.name) {
			useless = append(useless, copyOf(o.name))
		}
	}
	if err := a.Repository.remove(ctx, useless); err != nil {
		return err
	}
	if name := c.meta.base(); name != "" && !listed(c.copies, name) {
		names = append(names, name)
	}
	for _, o := range c.indexes {
		if !listed(c.copies, o.name) {
			names = append(names, o.name)
		}
	}
	for _, name := range names {
		data, err := c.repository.get(ctx, name, 0, 0)
		if looksDamaged(name, 0, data, err) { // the audit has reported it
			continue
		}
		if err != nil || a.Repository.put(ctx, copyOf(name), data) != nil { // no point depends on a copy, and the next audit goes on
			break
		}
	}
	return nil
}
