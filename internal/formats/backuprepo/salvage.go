package backuprepo

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"peregrine/jetstream/store"
	"peregrine/jetstream/store/seqset"
)

// A Loss describes what a state lacks after it was read with ReadOptions.Salvage.
type Loss struct {
	// Messages has the sequences that could not be read.
	Messages Seqs
	// History means that an index of the chain is lost. So the state may have messages that were removed, and an outdated
	// configuration or outdated consumers. Messages may name some that were removed.
	History bool
	// Definitions and Positions mean that these parts could not be read.
	Definitions, Positions bool
}

// Doubts returns the reasons why streams may be missing or outdated in a restore as of a time. The catalog has selected the points
// up to that time. single says that the restore is of one named stream. Errors: those of the store.
func (c *Catalog) Doubts(ctx context.Context, at int64, single bool) (doubts []error, err error) {
	list, err := c.repository.readNotices(ctx, c.meta, nil)
	if err != nil {
		return nil, err
	}
	list = list.ofType(noticeDamage)
	outdated := map[Key]bool{}
	for _, cause := range c.Damage {
		o, _ := parseName(objectOf(cause))
		irrelevant := (o.kind == kindIndex && o.time() > at) || (single && c.follows(o, at))
		if !irrelevant && !slices.ContainsFunc(list, func(n *notice) bool { return n.names(o.name) && n.time() <= at }) {
			doubts = append(doubts, fmt.Errorf("%w, so streams may be missing or outdated", cause))
			continue
		}
		// A point is older than its index, and a notice names only the streams that its author knows of. The copy has the facts.
		lost, err := c.pointsInCopy(ctx, o)
		if err != nil {
			return nil, err
		}
		for i := range lost {
			if p := &lost[i]; c.wouldChoose(p, at) {
				outdated[p.Key] = true
			}
		}
	}
	for _, n := range list {
		for _, e := range n.chains {
			if p := c.At(e.Key, at); c.wants(e.Key) && e.lostAt != 0 && e.lostAt <= at && (p == nil || p.Time < e.lostAt) {
				outdated[e.Key] = true
			}
		}
	}
	heads, err := c.lostHeads(ctx)
	if err != nil && !errors.Is(err, ErrDamaged) && !c.skips(err) {
		return nil, err
	}
	for _, h := range heads {
		if h.Time <= at {
			outdated[h.Key] = true
		}
	}
	for _, k := range sortedKeys(outdated) {
		doubts = append(doubts, fmt.Errorf("the last restore point of '%s' is %w, so that stream is missing or outdated", k, ErrDamaged))
	}
	return doubts, nil
}

// wouldChoose reports whether a lost point would change a restore as of a time.
func (c *Catalog) wouldChoose(lost *Point, at int64) bool {
	if !c.wants(lost.Key) || lost.Time > at || (c.options.Selected != nil && !c.options.Selected(lost)) {
		return false
	}
	p := c.At(lost.Key, at)
	if p == nil {
		return !lost.Deleted
	}
	if p.Deleted && lost.Deleted { // two members may mark one deletion
		return false
	}
	return p.Time < lost.Time && Compare(p, lost) < 0
}

// follows reports whether the catalog has streams, and their points as of a time are all newer than a base or an index.
func (c *Catalog) follows(o object, at int64) bool {
	return len(c.runs) > 0 && !slices.ContainsFunc(c.Keys(), func(k Key) bool {
		p := c.At(k, at)
		return p == nil || (o.kind == kindIndex && p.Round <= o.round())
	})
}

// predecessor returns the parent of a run. If that is lost, it returns the nearest earlier run of the chain, or nil.
func (c *Catalog) predecessor(r *run) *run {
	if r.parent != nil || r.parentID == 0 {
		return r.parent
	}
	for _, other := range slices.Backward(c.runs[r.Last.Key]) {
		if other.Last.Root == r.Last.Root && other.Last.Number < r.Last.Number && r.Last.Number-other.Last.Number >= uint64(r.Points) {
			return other
		}
	}
	return nil
}

// runChanges collects the changes of one run in a chain that has lost an index.
type runChanges struct {
	begun, whole   bool
	before         uint64 // the last sequence before the first message that the run adds
	added, removed seqset.Set
}

func (r *runChanges) add(p *Point) {
	if !r.begun {
		r.begun = true
		r.before = p.Last
		if c := (cursor{rest: p.Added}); c.next() {
			r.before = c.first - 1
		}
	}
	if p.Whole {
		r.whole = true
		r.added.Clear()
	}
	p.Added.addTo(&r.added)
	p.Removed.addTo(&r.removed)
}

// bridge sets the messages of a chain that has lost an index. It assumes that the lost points have kept all messages.
func (f *fold) bridge() {
	var last uint64
	for _, r := range f.runs {
		if r.changes.whole {
			f.present.Clear()
		} else if r.parent == nil && r.changes.before > last {
			f.present.Add(last+1, r.changes.before)
		}
		seqsOf(&r.changes.added).addTo(&f.present)
		seqsOf(&r.changes.removed).removeFrom(&f.present)
		last = r.Last.Last
	}
}

// salvageMessages visits the messages in the sound frames of an extent. data may be cut short.
func (p *Repository) salvageMessages(e *Extent, data []byte, visit func(*store.Message) error) error {
	for at := 0; at+frameHead <= len(data); {
		size := 0
		if p.plausibleHead(data[at:]) {
			size = frameSize(e.Pack, e.Offset+uint64(at), data[at:])
		}
		if size == 0 { // the damage may be in the length, so the next frame may begin anywhere
			at++
			continue
		}
		frame := Extent{Pack: e.Pack, Offset: e.Offset + uint64(at), First: e.First, Last: e.Last}
		if _, err := p.decodeMessages(&frame, data[at:at+size], visit); err != nil && !errors.Is(err, ErrDamaged) {
			return err
		}
		at += size
	}
	return nil
}

// plausibleHead spares the search for a frame most checksums.
func (p *Repository) plausibleHead(b []byte) bool {
	id := little.Uint32(b[6:])
	return b[4] == version && b[5] <= flagCompressed && (id == 0 || slices.ContainsFunc(p.keys, func(k key) bool { return k.id == id }))
}
