package engine

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"

	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
)

// spill moves the records of broken assets and unknown owners from the log to tails.
// Otherwise one stream that cannot be opened would keep the log from freeing
// segments. If that fails, for example on a full disk, the records stay in the log.
func (p *opening) spill() error {
	err := p.spillAll()
	switch {
	case errors.Is(err, vfs.ErrCrashed):
		return err
	case err != nil:
		p.e.options.Logf("engine: log records of what cannot be opened stay in the log: %v", err)
		p.tails = nil
	}
	return nil
}

func (p *opening) spillAll() error {
	p.tails = map[ID]*tailWriter{}
	err := p.beginTails()
	if err == nil && len(p.tails) > 0 {
		err = p.e.log.Replay(0, 0, commitlog.Replay{Record: p.spillRecord, Damaged: p.spillDamage})
	}
	for _, id := range slices.Sorted(maps.Keys(p.tails)) {
		w := p.tails[id]
		if err != nil {
			w.f.Close()
			continue
		}
		if err = w.finish(); err != nil {
			continue
		}
		p.e.options.Logf("engine: %d log records of %d are set aside in %s", w.count, id, w.name)
		if p.e.catalog.find(id) == nil {
			p.report.Quarantined = append(p.report.Quarantined, w.name)
		}
	}
	return err
}

// spilled returns the owners that need a tail: those with records, and streams
// whose records may all have been in a damaged range.
func (p *opening) spilled() []ID {
	var ids []ID
	for _, o := range p.report.Log.Owners {
		ids = append(ids, ID(o.Owner))
	}
	if len(p.report.Log.Damages) > 0 {
		for id := range p.report.Broken {
			if x := p.e.catalog.find(id); x != nil && x.stream == 0 {
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// beginTails creates a tail for each of these owners.
func (p *opening) beginTails() error {
	for _, id := range p.spilled() {
		if id == ID(catalogOwner) || p.e.find(id) != nil {
			continue
		}
		name := path.Join(quarantineDir, consumerName(id)+tailEnding)
		if x := p.e.catalog.find(id); x != nil {
			if x.doomed {
				continue
			}
			name = tailFile(id, x.stream)
			if x.stream != 0 {
				if _, err := p.e.fs.Stat(path.Dir(name)); err != nil {
					name = path.Join(quarantineDir, name) // the folder of its stream does not exist
				}
			}
		}
		w, err := newTail(p.e.fs, name, p.report.Log.Identity, id)
		if errors.Is(err, ErrCorrupt) {
			// The existing file stays for an examination.
			p.e.options.Logf("%v", err)
			w, err = newTail(p.e.fs, fmt.Sprintf("%s.%d", name, p.report.Log.Epoch), p.report.Log.Identity, id)
		}
		if err != nil {
			return err
		}
		p.tails[id] = w
	}
	return nil
}

func (p *opening) spillRecord(r commitlog.Record) error {
	if w := p.tails[ID(r.Owner)]; w != nil && !r.Dropped {
		return w.add(tailItem{position: r.Position, kind: r.Kind, data: r.Data})
	}
	return nil
}

func (p *opening) spillDamage(d commitlog.Damage) error {
	for _, id := range slices.Sorted(maps.Keys(p.tails)) {
		if err := p.tails[id].add(tailItem{position: d.From, damageTo: d.To}); err != nil {
			return err
		}
	}
	return nil
}

// replayTail applies the tail of an asset that could not be opened earlier. The
// caller holds p.mu.
func (p *opening) replayTail(a *asset, stream ID) {
	name := tailFile(a.id, stream)
	r, err := openTail(p.e.fs, name, p.e.catalog.identity, a.id)
	if r == nil && err == nil {
		return
	}
	if err == nil {
		defer r.f.Close()
		opener := recordOpener{ring: p.e.ring}
		err = r.each(func(t tailItem) error { return p.applyTail(a, t, &opener) })
	}
	if err != nil {
		p.broken(a.id, err)
		p.forget(a)
		return
	}
	a.tailName = name
	p.e.options.Logf("engine: %d has its records of %s again", a.id, name)
}

func (p *opening) applyTail(a *asset, t tailItem, opener *recordOpener) error {
	a.tail = max(a.tail, t.position)
	switch {
	case t.damageTo != 0:
		if a.stream != nil && a.position < t.damageTo {
			a.stream.logDamaged()
		}
		return nil
	case t.position < a.position:
		return nil
	}
	data, kind := t.data, t.kind
	if kind&kindSealed != 0 {
		kind &^= kindSealed
		var err error
		if data, err = opener.open(commitlog.OwnerID(a.id), kind, data); err != nil {
			return err
		}
	}
	if g := a.groupOf(); g != nil {
		p.journalRecord(g, kind, data)
	}
	err := a.replay(kind, data)
	if err == nil {
		p.report.Replayed++
	}
	return err
}

// removeTail removes the tail of an asset whose checkpoint includes it. If that
// fails, or a crash undoes it, the next opening only reads the tail again.
func (s *Shard) removeTail(a *asset) {
	name := a.tailName
	a.tail, a.tailName = 0, ""
	var err error
	s.submit(func() { err = vfs.RemoveAll(s.engine.fs, name) }, func() {
		if err != nil {
			s.engine.options.Logf("engine: %s is left: %v", name, err)
		}
	})
}

// spillStopped moves the records of a stopped asset from the log to a tail, if the
// log has asked for space, because the asset will not write another checkpoint. The
// next opening reads the records from the tail.
func (s *Shard) spillStopped(a *asset) {
	before, oldest := a.before, a.owner.Oldest()
	if oldest == 0 || oldest >= before {
		return
	}
	a.busy = true
	e, stream := s.engine, ID(0)
	if c := s.consumers[a.id]; c != nil {
		stream = c.stream.id
	}
	var err error
	s.submit(func() { err = e.tailOf(a.id, stream, oldest, before) }, func() {
		a.busy = false
		if err != nil {
			e.options.Logf("engine: log records of %d stay in the log: %v", a.id, err)
			return
		}
		if !a.removed {
			a.owner.Need(before)
			s.enqueue(a) // the log may have asked for more
		}
	})
}

// tailOf copies an owner's records to its tail, from the oldest one that it needs up
// to the position before.
func (e *Engine) tailOf(id, stream ID, from, before commitlog.Position) error {
	w, err := newTail(e.fs, tailFile(id, stream), e.catalog.identity, id)
	if err != nil {
		return err
	}
	err = e.log.Replay(from, before, commitlog.Replay{Record: func(r commitlog.Record) error {
		if ID(r.Owner) != id || r.Position < from || r.Dropped {
			return nil
		}
		return w.add(tailItem{position: r.Position, kind: r.Kind, data: r.Data})
	}, Damaged: func(d commitlog.Damage) error {
		return w.add(tailItem{position: d.From, damageTo: d.To})
	}})
	if err != nil {
		w.f.Close()
		return err
	}
	return w.finish()
}
