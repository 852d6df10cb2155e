package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
)

// A stream that moves to quarantine takes along all that Options.Salvage needs to open it again: its entries in the
// catalog, and the log records after its last checkpoint. Both are tails in its folder.
//
//	group:   stop ─▶ its records are synced ─▶ tails ─▶ leave the catalog and the log ─▶ move the folder
//	others:  checkpoints ─▶ leave the catalog and the log ─▶ tail with the entries ─▶ move the folder

const entriesName = "entries" + tailEnding

// entriesOf returns the catalog's entries of a stream and its consumers as the records of a tail.
func (s *Shard) entriesOf(st *StreamAsset) (items []tailItem) {
	add := func(id ID) {
		x := s.engine.catalog.find(id)
		if x == nil { // a consumer in memory, or of a group
			return
		}
		t := tailItem{position: commitlog.Position(len(items) + 1), kind: catalogPut, data: appendEntry(nil, x)}
		if s.writer.sealer != nil {
			t.kind, t.data = catalogPut|kindSealed, s.writer.sealer.append(nil, t.data, commitlog.OwnerID(st.id), catalogPut)
		}
		items = append(items, t)
	}
	add(st.id)
	for c := range byID(st.consumers) {
		add(c.id)
	}
	return items
}

// writeTail adds records to a tail of a stream. A tail that is damaged stays as it is, beside a new one.
func (e *Engine) writeTail(name string, id ID, fill func(*tailWriter) error) error {
	w, err := newTail(e.fs, name, e.catalog.identity, id)
	if errors.Is(err, ErrCorrupt) {
		if err = e.fs.Rename(name, name+".damaged"); err == nil {
			w, err = newTail(e.fs, name, e.catalog.identity, id)
		}
	}
	if err != nil {
		return err
	}
	if err := fill(w); err != nil {
		w.f.Close()
		return err
	}
	return w.finish()
}

func (e *Engine) writeEntries(id ID, items []tailItem) error {
	return e.writeTail(path.Join(streamDir(id), entriesName), id, func(w *tailWriter) (err error) {
		for i := 0; i < len(items) && err == nil; i++ {
			err = w.add(items[i])
		}
		return err
	})
}

// writeRecords copies the log records at some positions to the tail of a group.
func (e *Engine) writeRecords(id ID, positions []commitlog.Position) error {
	if len(positions) == 0 {
		return nil
	}
	reader := e.log.NewReader()
	return e.writeTail(tailFile(id, 0), id, func(w *tailWriter) error {
		for _, p := range positions {
			switch r, _, err := reader.Read(p); {
			case errors.Is(err, commitlog.ErrGone): // spillStopped has moved it to the tail
			case errors.Is(err, commitlog.ErrDamaged) || errors.Is(err, commitlog.ErrCorrupt):
				if err := w.add(tailItem{position: p, damageTo: p + 1}); err != nil {
					return err
				}
			case err != nil:
				return err
			default:
				if err := w.add(tailItem{position: p, kind: r.Kind, data: r.Data}); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// prepareRemoval writes the tails of a group. After an error, the group stays in the catalog and the log until a later attempt.
func (s *Shard) prepareRemoval(r removal) {
	st := r.a.stream
	var err error
	s.submit(func() { err = r.prepare() }, func() {
		if st.unfiled != nil {
			st.unfiled.visible = true
		}
		if err == nil {
			s.removeKeepingFiles(r.a, nil, func() error { return s.engine.setAside(st.id) })
			s.bell.Ring()
			return
		}
		if vfs.NoRoom(err) {
			s.engine.noRoom(err)
		}
		if !r.failed {
			s.engine.options.Logf("engine: replica %016x cannot move to quarantine yet: %v", uint64(st.id), err)
		}
		r.failed = true
		s.disk.unprepared = append(s.disk.unprepared, r)
	})
}

// retryRemovals repeats the attempts of prepareRemoval that have failed.
func (s *Shard) retryRemovals() {
	if w := &s.disk; len(w.unprepared) > 0 && !s.closing {
		s.removals, w.unprepared = append(s.removals, w.unprepared...), nil
		s.bell.Ring()
	}
}

// revive opens the streams in quarantine that have their entries, for Options.Salvage.
func (p *opening) revive() error {
	e := p.e
	folders, err := e.fs.List(quarantineDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, f := range folders {
		id, ok := idOfName(f.Name)
		if !ok || !f.Dir || e.catalog.find(id) != nil || !e.missing(streamDir(id)) {
			continue
		}
		dir := path.Join(quarantineDir, f.Name)
		entries, err := e.readEntries(dir, id)
		if err != nil {
			p.broken(id, fmt.Errorf("engine: %s: %w", dir, err))
			continue
		}
		if err := vfs.Move(e.fs, dir, streamDir(id)); err != nil {
			return err
		}
		for _, x := range entries {
			e.catalog.put(x)
			if x.stream == 0 {
				p.openStream(x, 1) // a group may have only its tail
			} else {
				p.openConsumer(x)
			}
		}
		p.report.Revived = append(p.report.Revived, id)
	}
	return err
}

func (e *Engine) readEntries(dir string, id ID) (entries []*entry, err error) {
	r, err := openTail(e.fs, path.Join(dir, entriesName), e.catalog.identity, id)
	if r == nil {
		return nil, errors.Join(err, fmt.Errorf("%s cannot be read, so nothing tells which stream this is", entriesName))
	}
	defer r.f.Close()
	opener := recordOpener{ring: e.ring}
	err = r.each(func(t tailItem) (err error) {
		if t.kind&kindSealed != 0 {
			if t.data, err = opener.open(commitlog.OwnerID(id), catalogPut, t.data); err != nil {
				return err
			}
		}
		x, _ := entryOf(append([]byte(nil), t.data...))
		if x == nil || (len(entries) == 0 && (x.id != id || x.stream != 0)) || (len(entries) > 0 && x.stream != id) {
			return r.corrupt("entry")
		}
		entries = append(entries, x)
		return nil
	})
	return entries, err
}

// SetAside is DeleteStream for a stream without a group whose files must move to quarantine. It returns false while the
// files lack changes that are in the log. The caller must then try again later, and must not change the stream.
func (s *Shard) SetAside(st *StreamAsset) bool {
	if st.owner == nil {
		s.DeleteStream(st)
		return true
	}
	s.timers.set(st, 0) // nothing expires meanwhile
	complete := !st.paused() && s.completeFiles(&st.asset)
	for c := range byID(st.consumers) {
		complete = !st.paused() && s.completeFiles(&c.asset) && complete
	}
	s.bell.Ring()
	if !complete {
		return false
	}
	entries := s.entriesOf(st)
	stay := func() error { return nil } // the files of consumers move together with the folder
	for c := range byID(st.consumers) {
		if c.owner == nil {
			s.deleteConsumer(c, stay)
			continue
		}
		delete(st.consumers, c.id)
		delete(s.consumers, c.id)
		st.leaving++
		s.removeKeepingFiles(&c.asset, st, stay)
	}
	s.leave(st)
	s.removeKeepingFiles(&st.asset, nil, func() error { return errors.Join(s.engine.writeEntries(st.id, entries), s.engine.setAside(st.id)) })
	return true
}

// completeFiles reports whether the files of an asset have all that they can get. Otherwise it requests a checkpoint.
func (s *Shard) completeFiles(a *asset) bool {
	if a.owner == nil || s.failed != nil || a.store.stopped() != nil {
		return true
	}
	a.store.commit()
	if a.marked <= a.saved && a.owner.Oldest() == 0 {
		return true
	}
	a.want = a.want || (!a.busy && !a.store.unfinished())
	s.enqueue(a)
	return false
}

// removeKeepingFiles is remove for an asset whose files are kept. After a crash, the opening finds files without an entry, and moves them.
func (s *Shard) removeKeepingFiles(a *asset, of *StreamAsset, files func() error) {
	a.removed = true
	s.removeEntry(a.id)
	s.writer.drop(a.owner)
	s.removals = append(s.removals, removal{a: a, mark: s.writer.mark, files: files, of: of})
}

// setAside moves a stream's folder to quarantine, if there is one.
func (e *Engine) setAside(id ID) error {
	if e.missing(streamDir(id)) {
		return nil
	}
	to, err := e.quarantine(streamsDir, consumerName(id))
	if err == nil {
		e.options.Logf("engine: the files of replica %016x are kept in %s", uint64(id), to)
	}
	return err
}
