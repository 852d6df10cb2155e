package backuprepo

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// packUse is the part of a pack that the new base needs.
type packUse struct {
	packInfo
	live    float64 // bytes; an estimate from the numbers of messages
	extents uint64
	fixed   bool // it cannot move in this pass
	moves   bool
}

const (
	// extentSmall is the mean size of extents below which a pack of a round is regrouped by stream.
	extentSmall = 64 << 10
	// smallMax is the number of small packs from which they are merged.
	smallMax = 8
)

// repack rewrites packs, and sets the list of packs of the base.
func (g *Pruning) repack(ctx context.Context, listed []object) error {
	known := map[string]packInfo{}
	for _, o := range listed {
		known[o.name] = packInfo{name: o.name, size: uint64(o.size), time: o.modified}
	}
	for _, p := range g.base.packs {
		known[p.name] = p
	}
	g.findErased()
	for name := range g.urgent {
		if p, ok := known[name]; ok {
			p.time = 0
			known[name] = p
		}
	}
	uses := g.survey(known)
	g.choose(uses)
	for _, p := range g.room.postpone(uses) {
		p.time = 0
		known[p.name] = p
	}
	names := packPrefix{writer: pruningWriter, round: g.generation, random: g.random}
	m := &mover{Pruning: g, uses: uses, packer: g.Repository.newPacker(g.Buffers, g.PackBytes, names)}
	err := m.run(ctx)
	g.room.uncommitted, g.room.tried = m.packer.written()
	if err != nil {
		return err
	}
	for _, p := range m.packer.stored {
		p.time = g.Now
		known[p.name] = p
	}
	after := g.survey(known)
	g.base.packs = nil
	for _, name := range slices.Sorted(maps.Keys(after)) {
		u := after[name]
		u.dirty = u.dirty && !u.fixed && (uses[name] == nil || !uses[name].fixed) // a later pass could not clean it either
		g.base.packs = append(g.base.packs, u.packInfo)
	}
	return nil
}

// findErased adds the packs to urgent in which a stream with erased messages has removed ones.
func (g *Pruning) findErased() {
	for i := range g.base.points {
		p := &g.base.points[i]
		if !p.Erased {
			continue
		}
		var present seqset.Set
		p.Added.addTo(&present)
		for _, e := range p.Extents {
			if present.CountIn(e.First, e.Last) < e.Count {
				g.urgent[e.Pack] = true
			}
		}
		p.Erased = false
	}
}

// survey drops the extents that have none of their stream's messages, and measures the rest.
func (g *Pruning) survey(known map[string]packInfo) map[string]*packUse {
	uses := map[string]*packUse{}
	all := g.base.points
	for i := range all {
		p := &all[i]
		forked := (i > 0 && all[i-1].Key == p.Key) || (i+1 < len(all) && all[i+1].Key == p.Key) // its extents are shared
		use := func(e *Extent, share float64) {
			u := uses[e.Pack]
			if u == nil {
				u = &packUse{packInfo: known[e.Pack]}
				u.name = e.Pack
				uses[e.Pack] = u
			}
			u.live += share * float64(e.Size)
			u.extents++
			u.fixed = u.fixed || forked
		}
		var present seqset.Set
		p.Added.addTo(&present)
		var kept []Extent
		for _, e := range p.Extents {
			if n := present.CountIn(e.First, e.Last); n > 0 {
				use(&e, float64(n)/float64(max(e.Count, n)))
				kept = append(kept, e)
			}
		}
		p.Extents = kept
		for _, e := range p.Parts {
			if e.Pack != "" {
				use(&e, 1)
			}
		}
	}
	for _, u := range uses {
		u.dirty = u.live < float64(u.size)
	}
	return uses
}

// choose decides which packs move. Unless it is urgent, a pack from pruning moves for a few removed messages only once in
// keep, so a large stream is copied at most that often.
func (g *Pruning) choose(uses map[string]*packUse) {
	var small []*packUse
	var dirty float64
	for _, name := range slices.Sorted(maps.Keys(uses)) {
		u := uses[name]
		o, _ := parseName(name)
		switch {
		case u.fixed:
		case u.dirty && (3*u.live < 2*float64(u.size) || u.time+int64(g.Keep) <= g.Now),
			o.writer() != pruningWriter && u.size/u.extents < extentSmall:
			u.moves = true
		case u.dirty && dirty+u.live <= float64(g.PackBytes):
			u.moves = true
			dirty += u.live
		case u.size < uint64(g.PackBytes/4):
			small = append(small, u)
		}
	}
	for _, u := range small {
		u.moves = len(small) >= smallMax
	}
}

// mover copies the needed data of packs to new ones, stream by stream. It reads a batch of extents at a time, with one
// request for neighbours in a pack.
type mover struct {
	*Pruning
	uses   map[string]*packUse
	packer *Packer

	batch []move
	bytes uint64

	point   *Point // whose extents are being written
	present seqset.Set
}

// move is an extent on its way. data is nil for one that stays.
type move struct {
	point *Point
	part  *Extent // in point; nil for messages
	from  Extent
	data  []byte
}

func (m *mover) run(ctx context.Context) error {
	for i := range m.base.points {
		p := &m.base.points[i]
		var list []move
		for _, e := range p.Extents {
			list = append(list, move{point: p, from: e})
		}
		for i, e := range p.Parts {
			if e.Pack != "" {
				list = append(list, move{point: p, part: &p.Parts[i], from: e})
			}
		}
		p.Extents = nil
		for _, next := range list {
			m.batch = append(m.batch, next)
			if m.uses[next.from.Pack].moves {
				m.bytes += next.from.Size
			}
			if m.bytes < uint64(m.PackBytes/2) {
				continue
			}
			if err := m.copyBatch(ctx); err != nil {
				return err
			}
		}
	}
	if err := m.copyBatch(ctx); err != nil {
		return err
	}
	return m.packer.flush(ctx)
}

// gapMax is the number of unneeded bytes that cost less than a request.
const gapMax = 64 << 10

func (m *mover) fetch(ctx context.Context) error {
	var wanted []*move
	for i := range m.batch {
		if m.uses[m.batch[i].from.Pack].moves {
			wanted = append(wanted, &m.batch[i])
		}
	}
	slices.SortFunc(wanted, func(a, b *move) int {
		return cmp.Or(cmp.Compare(a.from.Pack, b.from.Pack), cmp.Compare(a.from.Offset, b.from.Offset))
	})
	for len(wanted) > 0 {
		first := wanted[0].from
		n := 1
		end := first.Offset + first.Size
		for ; n < len(wanted) && wanted[n].from.Pack == first.Pack && wanted[n].from.Offset <= end+gapMax; n++ {
			end = max(end, wanted[n].from.Offset+wanted[n].from.Size)
		}
		data, err := m.Repository.get(ctx, first.Pack, first.Offset, end-first.Offset)
		for _, w := range wanted[:n] {
			if err == nil {
				w.data = slices.Clone(data[w.from.Offset-first.Offset:][:w.from.Size])
			} else if err := m.stays(w, err); err != nil {
				return err
			}
		}
		wanted = wanted[n:]
		if err := m.pause(); err != nil {
			return err
		}
	}
	return nil
}

// pause calls Between with empty buffers, because a round would overwrite the open pack.
func (m *mover) pause() error {
	open := *m.Buffers
	*m.Buffers = Buffers{}
	err := m.between()
	*m.Buffers = open
	return err
}

// stays leaves a damaged extent where it is, for the next audit. It returns other errors.
func (m *mover) stays(w *move, err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	m.Table.suspect(w.from.Pack)
	m.uses[w.from.Pack].fixed = true
	w.data = nil
	return nil
}

func (m *mover) copyBatch(ctx context.Context) error {
	if err := m.fetch(ctx); err != nil {
		return err
	}
	for i := range m.batch {
		if err := m.copy(ctx, &m.batch[i]); err != nil {
			return err
		}
	}
	m.batch = nil
	m.bytes = 0
	return m.endFrame(ctx)
}

func (m *mover) endFrame(ctx context.Context) error {
	if m.point == nil {
		return nil
	}
	return m.packer.End(ctx, &m.point.Extents)
}

func (m *mover) copy(ctx context.Context, w *move) error {
	var content []byte
	var err error
	if w.data != nil && w.part != nil {
		content, _, err = m.Repository.openFrame(w.from.Pack, w.from.Offset, w.data)
	} else if w.data != nil { // an extent moves as a whole or not at all
		err = m.Repository.eachMessage(&w.from, slices.Clone(w.data), func(*store.Message) error { return nil })
	}
	if err != nil {
		err = m.stays(w, err)
	}
	if err == nil && (w.point != m.point || w.data == nil || w.part != nil) {
		err = m.endFrame(ctx)
	}
	if w.point != m.point {
		m.point = w.point
		m.present = seqset.Set{}
		w.point.Added.addTo(&m.present)
	}
	switch {
	case err != nil, w.data == nil && w.part != nil:
	case w.data == nil:
		w.point.Extents = append(w.point.Extents, w.from)
	case w.part != nil:
		*w.part, err = m.packer.Part(ctx, content)
	default:
		err = m.Repository.eachMessage(&w.from, w.data, func(msg *store.Message) error {
			if !m.present.Contains(uint64(msg.Seq)) {
				return nil
			}
			return m.packer.Add(ctx, &w.point.Extents, msg)
		})
	}
	w.data = nil
	return err
}
