package backuprepo

import (
	"cmp"
	"encoding/json"
	"iter"
	"maps"
	"slices"
	"time"

	"peregrine/jetstream/store"
)

// Key names a stream. A stream that is deleted and made again continues the points of its name with a complete one.
type Key struct{ Account, Name string }

// String returns the title of the stream in logs.
func (k Key) String() string { return k.Account + " > " + k.Name }

// Compare orders by account and name.
func (k Key) Compare(other Key) int {
	return cmp.Or(cmp.Compare(k.Account, other.Account), cmp.Compare(k.Name, other.Name))
}

func sortedKeys[V any](m map[Key]V) []Key { return slices.SortedFunc(maps.Keys(m), Key.Compare) }

// A Point is a state of a stream, or the mark of its deletion.
type Point struct {
	Key
	// ID is random and not 0. Parent is 0 for a point that needs no other.
	ID, Parent uint64
	// Number is above that of each point that the writer knew. Root is the number of the complete point of the chain.
	Number, Root uint64
	// Leadership orders points of one number: the id of the stream in its cluster, the generation of its group, and the term.
	Leadership [3]uint64
	// Owner, Writer and Round tell who has written the point.
	Owner, Writer, Round uint64
	KeyID                uint64
	Time                 int64 // Unix nanoseconds, like the other times
	Deleted              bool
	// Erased means that messages may have been erased since the parent. Pruning removes their bytes together with the parent.
	Erased bool

	Created, LastTime int64
	Last, Msgs, Bytes uint64
	// Witness is the newest message that the chain has stored. A later leader compares it with its own.
	Witness Witness

	// With Whole, Added has all messages of the stream. Otherwise Added and Removed are the changes since the parent.
	Whole          bool
	Added, Removed Seqs
	// Extents has the messages after the last sequence of the parent, in order.
	Extents []Extent
	// Parts has the Definitions and the Positions. A part without a pack is that of the parent. Sums identify their contents.
	Parts [2]Extent
	Sums  [2]uint64
	// Targets are the streams to which this one hands messages over.
	Targets []Target
}

// These are the indexes of Point.Parts.
const (
	PartDefinitions = iota
	PartPositions
)

// Definitions are the entries of a stream and its consumers, as package catalog encodes them after the version.
type Definitions struct {
	Stream    json.RawMessage   `json:"stream"`
	Consumers []json.RawMessage `json:"consumers"`
}

// Positions has the state of each consumer in Definitions.
type Positions []store.ConsumerChange

// A Witness identifies a message. Seq is 0 if there is none.
type Witness struct {
	Seq, Sum uint64
	Time     int64
}

// A Target is a stream to which a point has handed messages over. Created and Last tell how far it was after the point. Time is
// that of the last point for which a consumer or a configuration has named it.
//
// With Returned, the messages are dead letters that have gone back to a consumer of the target, which has last taken some at Time, by
// the clock of its own leader. A new leader that does not know who has taken dead letters writes no key, and LastUnknown.
//
// With Unavailable, the target has not answered for more than a round. Created and Last are then those of its newest point, which
// may lack the last messages that it took. Version 0.2.0 ignores this flag.
type Target struct {
	Key
	Created, Time int64
	Last          uint64 // or LastUnknown
	Returned      bool
	Unavailable   bool
	Leadership    [2]uint64 // of the target at Time: generation and term; only with Returned
}

// returnedAfter reports whether the target has taken the dead letters after one of its points. The clocks of two leaders may differ, so
// terms decide if both are from the same stream. A stream gets its first term when it first moves. owner is that of the point that has t.
func (t *Target) returnedAfter(p *Point, owner uint64) bool {
	sameStream := t.Leadership[1] != 0 && p.Owner == owner && p.Created <= t.Time
	if sameStream && p.Leadership[2] == 0 {
		return true
	}
	if order := slices.Compare(t.Leadership[:], p.Leadership[1:]); order != 0 && sameStream {
		return order > 0
	}
	return p.Time <= t.Time
}

// SkewMax is the largest difference between the clocks of two servers that a backup allows for.
const SkewMax = time.Minute

// orderedByClocks reports whether only the clocks of different servers say that a point has the returned dead letters. That is so if the
// target seems to be created after the return, because the terms of two streams cannot be compared.
func (t *Target) orderedByClocks(p *Point, owner uint64) bool {
	inCluster := p.Leadership[0] != 0
	return inCluster && p.Owner == owner && p.Created > t.Time && p.Time-t.Time < int64(SkewMax)
}

// LastUnknown is the last sequence of a target that has not answered.
const LastUnknown = seqMax

// An Extent is a run of frames in a pack. One with messages has Count of them, from First to Last.
type Extent struct {
	Pack               string
	Offset, Size       uint64
	First, Last, Count uint64
}

// allExtents yields the extents of a point's messages and of its own parts.
func (p *Point) allExtents() iter.Seq[Extent] {
	return func(yield func(Extent) bool) {
		for _, list := range [...][]Extent{p.Extents, p.Parts[:]} {
			for _, e := range list {
				if e.Pack != "" && !yield(e) {
					return
				}
			}
		}
	}
}

// Compare orders two points of a stream by its history.
func Compare(a, b *Point) int {
	return cmp.Or(cmp.Compare(a.Number, b.Number), slices.Compare(a.Leadership[:], b.Leadership[:]), cmp.Compare(a.Round, b.Round),
		cmp.Compare(a.ID, b.ID))
}

func (p *Point) code(c *coder) {
	c.text(&p.Account, &p.Name)
	c.fixed(&p.ID, &p.Parent, &p.Owner, &p.Writer, &p.Round, &p.Sums[0], &p.Sums[1], &p.Witness.Sum)
	c.uint(&p.Number, &p.Root, &p.Leadership[0], &p.Leadership[1], &p.Leadership[2], &p.KeyID, &p.Last, &p.Msgs, &p.Bytes, &p.Witness.Seq)
	c.int(&p.Time, &p.Created, &p.LastTime, &p.Witness.Time)
	c.flags(&p.Deleted, &p.Whole, &p.Erased)
	c.seqs(&p.Added, &p.Removed)
	codeList(c, &p.Extents, func(e *Extent) { e.code(c) })
	p.Parts[0].code(c)
	p.Parts[1].code(c)
	codeList(c, &p.Targets, func(t *Target) {
		c.text(&t.Account, &t.Name)
		c.int(&t.Created, &t.Time)
		c.uint(&t.Last)
		c.flags(&t.Returned, &t.Unavailable)
		if t.Returned {
			c.uint(&t.Leadership[0], &t.Leadership[1])
		}
	})
	if p.ID == 0 || p.Last > seqMax {
		c.fail()
	}
}

func (e *Extent) code(c *coder) {
	c.pack(&e.Pack)
	c.uint(&e.Offset, &e.Size, &e.First, &e.Last, &e.Count)
	if e.Offset > 2*contentMax || e.Size > 2*contentMax || e.First > e.Last || (e.Pack == "") != (e.Size == 0) {
		c.fail()
	}
}

// index is the object of a round.
type index struct {
	previous string // the name of the writer's index before this one; may be empty
	points   []Point

	recovered bool // it was read from its copy; not stored
}

func (x *index) code(c *coder) {
	c.text(&x.previous)
	codeList(c, &x.points, func(p *Point) { p.code(c) })
}

// rounds has a round for each writer.
type rounds map[uint64]uint64

func (r rounds) code(c *coder) {
	writers := slices.Sorted(maps.Keys(r))
	codeList(c, &writers, func(writer *uint64) {
		c.fixed(writer)
		round := r[*writer]
		c.uint(&round)
		r[*writer] = round
	})
}

// base is the result of pruning.
type base struct {
	folded rounds  // the base replaces the indexes up to these rounds
	points []Point // without parents, and Whole
	packs  []packInfo
}

// packInfo describes a pack that a base needs.
type packInfo struct {
	name  string
	size  uint64
	time  int64 // of its writing; 0 if it has data that must not outlast its points
	dirty bool  // it has data that no point needs
}

func (b *base) code(c *coder) {
	b.folded.code(c)
	codeList(c, &b.points, func(p *Point) { p.code(c) })
	codeList(c, &b.packs, func(p *packInfo) {
		c.pack(&p.name)
		c.uint(&p.size)
		c.int(&p.time)
		c.flags(&p.dirty)
	})
}

// heads is the object of a Table.
type heads struct {
	seen     rounds // the heads take the indexes up to these rounds into account
	baseLost bool   // only release 0.2.0 uses it
	list     []Head
}

func (h *heads) code(c *coder) {
	h.seen.code(c)
	c.flags(&h.baseLost)
	codeList(c, &h.list, func(head *Head) {
		head.Point.code(c)
		c.flags(&head.Broken)
	})
}

// state is a point with all that it has from its ancestors.
type state struct {
	Point
	changes []change // that Added does not have yet
}

// extend returns the state of a child. It may use the memory behind the lists of s, so s may have only one child, unless
// shared is set.
func (s state) extend(child *Point, shared bool) state {
	next := state{Point: *child}
	if shared {
		s.Extents = slices.Clip(s.Extents)
		s.changes = slices.Clip(s.changes)
	}
	next.Parent, next.Whole, next.Removed, next.Extents = 0, true, nil, append(s.Extents, child.Extents...)
	next.Erased = s.Erased || child.Erased
	if !child.Whole {
		next.Added, next.changes = s.Added, append(s.changes, change{child.Added, child.Removed})
	}
	for i, part := range next.Parts {
		if part.Pack == "" {
			next.Parts[i] = s.Parts[i]
		}
	}
	return next
}

// settle makes Added the set of the stream's messages.
func (s *state) settle() {
	s.Added = s.Added.after(s.changes)
	s.changes = nil
}
