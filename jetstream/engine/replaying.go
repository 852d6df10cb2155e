package engine

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"peregrine/internal/vfs"
	"peregrine/jetstream/commitlog"
)

// record replays one record of the log, or stores it for the next flush.
func (p *opening) record(r commitlog.Record) error {
	p.largest = max(p.largest, ID(r.Owner))
	if r.Dropped {
		delete(p.unknown, r.Owner)
		return nil
	}
	data := r.Data
	kind := r.Kind
	if kind&kindSealed != 0 {
		var err error
		kind &^= kindSealed
		if data, err = p.opener.open(r.Owner, kind, data); err != nil {
			return err
		}
	}
	if r.Owner == catalogOwner {
		p.flush()
		return p.change(r.Position, kind, data)
	}
	id := ID(r.Owner)
	l := p.window.find(id)
	if l == nil {
		a := p.e.find(id)
		if a == nil {
			if x := p.e.catalog.find(id); x == nil {
				p.unknown[r.Owner]++
			}
			return nil
		}
		l = p.window.list(a)
	}
	a := l.asset
	if a.stream != nil && (erases(uint8(kind)) || kind == kindRaftErase) {
		p.e.erased.Store(true) // perhaps not all files were overwritten
	}
	if r.Position < a.position || r.Position <= a.tail {
		return nil
	}
	if g := a.groupOf(); g != nil {
		p.journalPosition(g, r.Position)
	}
	p.window.add(l, r.Position, kind, data)
	if p.window.full() {
		p.replayLater()
	}
	return nil
}

// replay replays one record.
func (a *asset) replay(kind commitlog.Kind, data []byte) (err error) {
	if g := a.groupOf(); g != nil {
		g.replay(kind, data)
	} else if a.stream != nil {
		err = a.stream.Messages.Replay(uint8(kind), data)
	} else {
		err = a.shard.consumers[a.id].State.Replay(uint8(kind), data)
	}
	if err == nil {
		a.marked = 1 // the checkpoint does not include this change
	}
	return err
}

// forget removes a broken asset from the engine, and with a stream also its
// consumers.
func (p *opening) forget(a *asset) {
	if a.shard.consumers[a.id] == nil {
		for id := range a.stream.consumers {
			p.broken(id, fmt.Errorf("engine: its stream %d is broken: %w", a.id, ErrCorrupt))
		}
	}
	p.leave(a)
}

// leave removes an asset from the engine, and with a stream also its consumers.
func (p *opening) leave(a *asset) {
	if c := a.shard.consumers[a.id]; c != nil {
		delete(c.stream.consumers, a.id)
		delete(a.shard.consumers, a.id)
		p.report.Consumers--
		return
	}
	st := a.stream
	for id := range st.consumers {
		delete(a.shard.consumers, id)
		p.report.Consumers--
	}
	clear(st.consumers)
	if st.unfiled != nil {
		a.shard.folders.drop(st)
	}
	delete(a.shard.streams, a.id)
	a.shard.list = slices.DeleteFunc(a.shard.list, func(other *StreamAsset) bool { return other == st })
	for i, other := range a.shard.list {
		other.rank = i
	}
	st.Messages.Close()
	p.report.Streams--
}

// change replays a change of the catalog.
func (p *opening) change(at commitlog.Position, kind commitlog.Kind, data []byte) error {
	if at < p.e.catalog.position {
		return nil
	}
	if kind < catalogPut || kind > catalogGone {
		return fmt.Errorf("engine: change of the catalog at %v: %w: a record of kind %d", at, ErrVersion, kind)
	}
	fresh, ok := p.e.catalog.replay(kind, data)
	if !ok {
		return fmt.Errorf("engine: change of the catalog at %v: %w", at, ErrCorrupt)
	}
	switch {
	case fresh != nil && fresh.stream == 0:
		p.openStream(fresh, at)
	case fresh != nil:
		p.openConsumer(fresh)
	}
	if err := p.report.Broken[idOf(fresh)]; errors.Is(err, vfs.ErrCrashed) {
		return err
	}
	if kind == catalogPut {
		p.updateMeta(data)
		return nil
	}
	if id, n := binary.Uvarint(data); n > 0 {
		p.mend(ID(id))
		if a := p.e.find(ID(id)); a != nil {
			p.leave(a)
		}
	}
	return nil
}

func idOf(x *entry) ID {
	if x == nil {
		return 0
	}
	return x.id
}

// updateMeta sets the meta of an open asset from a replayed entry.
func (p *opening) updateMeta(data []byte) {
	if x, _ := entryOf(data); x != nil {
		p.regroup(x)
		if a := p.e.find(x.id); a != nil {
			a.meta = x.meta
		}
	}
}

// damage replays a damaged range of the log. Streams whose checkpoint does not
// cover the range may have lost messages in it.
func (p *opening) damage(d commitlog.Damage) error {
	p.flush()
	for _, s := range p.e.shards {
		for _, st := range s.list {
			if st.position < d.To {
				st.noting = true
				st.logDamaged()
			}
		}
	}
	return nil
}

// logDamaged records that a range of the replayed log is missing.
func (st *StreamAsset) logDamaged() {
	if st.group != nil {
		st.group.logDamaged()
	} else {
		st.Messages.LogDamaged()
		st.lacks = true
	}
	st.marked = 1 // the checkpoint does not include this change
}
