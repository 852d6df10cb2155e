package backuprepo

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"peregrine/internal/seams/objects"
)

// These are the types of notices, as the first number of their names.
const (
	// noticeRequest ends chains because an operator has asked for a full backup.
	noticeRequest = iota
	// noticeDamage names damage, and ends the chains that depend on it.
	noticeDamage
	// noticeHealed names damage that no newest point has needed since the time of the notice. After keep, pruning may remove it.
	noticeHealed
)

// A notice is a message in the repository for all servers and commands.
type notice struct {
	object
	objects []string // damaged or missing; sorted
	chains  []endedChain
	orphans []orphanRun
}

// chain identifies a full backup of a stream with the points that descend from it.
type chain struct {
	Key
	root uint64
}

func chainOf(p *Point) chain { return chain{p.Key, p.Root} }

type endedChain struct {
	chain
	soundAt int64 // the time of the last point before the damage, or else of the stream's creation
	lostAt  int64 // the time of the chain's newest point if that point itself is lost; otherwise 0
}

// orphanRun describes the points of a stream in some rounds of a writer. They have lost an ancestor.
type orphanRun struct {
	Key
	writer, from, to uint64
}

func (r orphanRun) contains(other orphanRun) bool {
	return r.writer == other.writer && r.from <= other.from && other.to <= r.to && r.Key == other.Key
}

func (n *notice) code(c *coder) {
	codeList(c, &n.objects, func(name *string) { c.text(name) })
	codeList(c, &n.chains, func(e *endedChain) {
		c.text(&e.Account, &e.Name)
		c.uint(&e.root)
		c.int(&e.soundAt, &e.lostAt)
	})
	codeList(c, &n.orphans, func(r *orphanRun) {
		c.text(&r.Account, &r.Name)
		c.fixed(&r.writer, &r.from, &r.to)
	})
}

func (n *notice) names(name string) bool {
	_, found := slices.BinarySearch(n.objects, name)
	return found
}

func (n *notice) hasOrphans(run orphanRun) bool {
	return slices.ContainsFunc(n.orphans, func(r orphanRun) bool { return r.contains(run) })
}

func (p *Repository) writeNotice(ctx context.Context, n *notice, noticeType uint64, now int64, random uint64) error {
	return p.write(ctx, nameOf(kindNotice, noticeType, uint64(max(now, 0)/1000), random, 0), n.code)
}

type notices []*notice

// readNotices returns the notices in a listing, and reads those that known lacks. An unreadable notice is empty: the next audit
// removes it, and finds its damage again.
func (p *Repository) readNotices(ctx context.Context, m meta, known notices) (list notices, err error) {
	for _, o := range m {
		if o.kind != kindNotice {
			continue
		}
		n := known.find(o.name)
		if n == nil {
			n = &notice{object: o}
			switch err := p.read(ctx, o.name, n.code); {
			case errors.Is(err, objects.ErrNotFound):
				continue
			case errors.Is(err, ErrDamaged), errors.Is(err, ErrKey):
				n = &notice{object: o}
			case err != nil:
				return nil, err
			}
		}
		list = append(list, n)
	}
	return list, nil
}

func (list notices) find(name string) *notice {
	for _, n := range list {
		if n.name == name {
			return n
		}
	}
	return nil
}

func (list notices) ofType(noticeType uint64) notices {
	return slices.DeleteFunc(slices.Clone(list), func(n *notice) bool { return n.noticeType() != noticeType })
}

// expired returns the notices of damage that no point within keep depends on.
func (list notices) expired(now int64, keep time.Duration) notices {
	return slices.DeleteFunc(list.ofType(noticeHealed), func(n *notice) bool { return n.written(keep) > now-int64(keep) })
}

func (list notices) names(name string) bool {
	return slices.ContainsFunc(list, func(n *notice) bool { return n.names(name) })
}

func (list notices) hasOrphans(run orphanRun) bool {
	return slices.ContainsFunc(list, func(n *notice) bool { return n.hasOrphans(run) })
}

// cover reports whether the notices have all objects and orphans of n.
func (list notices) cover(n *notice) bool {
	return !slices.ContainsFunc(n.objects, func(name string) bool { return !list.names(name) }) &&
		!slices.ContainsFunc(n.orphans, func(r orphanRun) bool { return !list.hasOrphans(r) })
}

// health is a table's knowledge of damage. It outlasts a reload of the heads.
type health struct {
	notices   notices
	damaged   map[chain]int64 // the time of each chain's last restore point before the damage
	requested map[chain]bool
	// suspects has the objects that looked damaged since the last audit. The name is empty for an unknown index.
	suspects map[string]bool
}

func (h *health) suspect(name string) {
	if h.suspects == nil {
		h.suspects = map[string]bool{}
	}
	h.suspects[name] = true
}

// NeedsAudit reports whether a read has met damage that no notice names yet.
func (t *Table) NeedsAudit() bool {
	maps.DeleteFunc(t.suspects, func(name string, _ bool) bool { return t.notices.names(name) })
	return len(t.suspects) > 0
}

func (t *Table) applyNotices(list notices) {
	t.notices = list
	t.requested = map[chain]bool{}
	for _, n := range list.ofType(noticeRequest) {
		for _, e := range n.chains {
			t.requested[e.chain] = true
		}
	}
	maps.DeleteFunc(t.damaged, func(c chain, _ int64) bool { return !t.continues(c) })
	for _, n := range list.ofType(noticeDamage) {
		t.applyDamage(n)
	}
}

func (t *Table) applyDamage(n *notice) {
	if t.damaged == nil {
		t.damaged = map[chain]int64{}
	}
	lostRounds := map[[2]uint64]bool{}
	for _, name := range n.objects {
		if o, _ := parseName(name); o.kind == kindIndex {
			lostRounds[[2]uint64{o.writer(), o.round()}] = true
		}
	}
	for _, h := range t.heads { // the author of the notice may never have read that index
		if lostRounds[[2]uint64{h.Writer, h.Round}] {
			t.damaged[chainOf(&h.Point)] = h.beginning()
		}
	}
	for _, e := range n.chains {
		t.damaged[e.chain] = e.soundAt
	}
	for c := range t.damaged {
		if t.continues(c) {
			t.heads[c.Key].Broken = true
		}
	}
}

// beginning returns the time from which changes are lost if no point of the chain can be restored.
func (p *Point) beginning() int64 {
	if p.Deleted {
		return p.Time
	}
	return p.Created
}

// continues reports whether the newest point of a stream belongs to a chain.
func (t *Table) continues(c chain) bool {
	h := t.heads[c.Key]
	return h != nil && h.Root == c.root
}

// Damaged reports whether a head depends on known damage. soundAt is the time of the stream's last point before that damage.
func (t *Table) Damaged(h *Head) (soundAt int64, damaged bool) {
	soundAt, damaged = t.damaged[chainOf(&h.Point)]
	return soundAt, damaged
}

// NeedsFull reports whether the point after a head must be a full backup.
func (t *Table) NeedsFull(h *Head) bool {
	_, damaged := t.Damaged(h)
	return damaged || h.Broken || t.requested[chainOf(&h.Point)]
}

// HasNotices reports whether the table has read all notices that a has listed.
func (t *Table) HasNotices(a Access) bool {
	return !slices.ContainsFunc(a.listed, func(o object) bool { return o.kind == kindNotice && t.notices.find(o.name) == nil })
}

// NoticeSum identifies the notices that the table has read. It is 0 without any.
func (t *Table) NoticeSum() (sum uint64) {
	for _, n := range t.notices {
		sum += n.random()
	}
	return sum
}

// RequestFull asks the servers for a full backup of the wanted streams, and returns their number.
func (p *Repository) RequestFull(ctx context.Context, wanted func(Key) bool, now int64, random uint64) (streams int, err error) {
	t, err := p.ReadTable(ctx)
	if err != nil {
		return 0, err
	}
	n := new(notice)
	for _, h := range t.Select(func(h *Head) bool { return !h.Deleted && wanted(h.Key) }) {
		n.chains = append(n.chains, endedChain{chain: chainOf(&h.Point)})
	}
	if len(n.chains) == 0 {
		return 0, nil
	}
	return len(n.chains), p.writeNotice(ctx, n, noticeRequest, now, random)
}
