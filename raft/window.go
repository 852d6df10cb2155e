package raft

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// position names an entry.
type position struct {
	index Index
	term  Term
}

// usage is the memory of entries, in bytes.
type usage struct {
	kept int // applied entries
	open int // unapplied entries

	leaderless int // the part of a shard's open entries whose replicas know no leader
}

// A window holds the entries of a replica that are in memory.
//
//	base            applied                last
//	  │ kept entries   │    open entries     │
//
// Open entries always stay. Kept entries stay until all members have them, or until the shard needs the memory.
type window struct {
	base    position // the entry before the first one
	applied Index
	entries []*pb.Entry
	own     usage
	total   *usage  // of the shard; includes own
	spares  *spares // takes the data of removed entries, which are applied and synced; may be nil

	leaderless bool
}

// entryOverhead is the memory of an entry apart from its data.
const entryOverhead = 128

func entryBytes(e *pb.Entry) int { return entryOverhead + len(e.Data) }

func (w *window) last() Index { return w.base.index + Index(len(w.entries)) }

func (w *window) at(i Index) *pb.Entry { return w.entries[i-w.base.index-1] }

// between returns the entries after lo, up to and including hi. The slice is borrowed.
func (w *window) between(lo, hi Index) []*pb.Entry {
	return w.entries[lo-w.base.index : hi-w.base.index]
}

// term returns the term of an entry, or 0 if the window does not know the entry.
func (w *window) term(i Index) Term {
	switch {
	case i == w.base.index:
		return w.base.term
	case i < w.base.index || i > w.last():
		return 0
	}
	return Term(w.at(i).GetTerm())
}

func (w *window) count(kept, open int) {
	w.own.kept += kept
	w.own.open += open
	w.total.kept += kept
	w.total.open += open
	if w.leaderless {
		w.total.leaderless += open
	}
}

// setLeaderless changes the way in which the open entries count for the shard.
func (w *window) setLeaderless(leaderless bool) {
	open := w.own.open
	w.count(0, -open)
	w.leaderless = leaderless
	w.count(0, open)
}

// put adds an entry after applied, at most at last+1. The entries from its index on are removed first.
func (w *window) put(e *pb.Entry) {
	n := Index(e.GetIndex()) - w.base.index - 1
	for _, old := range w.entries[n:] {
		w.count(0, -entryBytes(old))
	}
	clear(w.entries[n:])
	w.entries = append(w.entries[:n], e)
	w.count(0, entryBytes(e))
}

// advance counts the next entry as applied.
func (w *window) advance() {
	w.applied++
	n := entryBytes(w.at(w.applied))
	w.count(n, -n)
}

// trim removes the applied entries up to floor.
func (w *window) trim(floor Index) {
	for floor = min(floor, w.applied); w.base.index < floor; {
		w.dropFirst()
	}
}

// shrink removes applied entries until at most limit bytes of them are left.
func (w *window) shrink(limit int) {
	for w.own.kept > limit {
		w.dropFirst()
	}
}

func (w *window) dropFirst() {
	e := w.entries[0]
	w.base = position{Index(e.GetIndex()), Term(e.GetTerm())}
	w.count(-entryBytes(e), 0)
	w.spares.put(e.Data)
	w.entries[0] = nil
	if w.entries = w.entries[1:]; len(w.entries) == 0 {
		w.entries = nil // an idle replica keeps no array
	}
}

// reset empties the window. Everything up to base counts as applied.
func (w *window) reset(base position) {
	w.count(-w.own.kept, -w.own.open)
	w.base, w.applied, w.entries = base, base.index, nil
}

// evict keeps the windows of the shard within their budget. It cuts all windows to one size, so that a single busy
// group can use the whole budget and cannot take the few entries of the others. It frees an eighth of the budget,
// so that it runs rarely.
func (s *Shard) evict() {
	if s.usage.kept <= s.options.WindowBytes {
		return
	}
	var sizes []int
	for _, r := range s.list {
		if n := r.window.own.kept; n > 0 {
			sizes = append(sizes, n)
		}
	}
	slices.Sort(sizes)
	left, limit := s.options.WindowBytes-s.options.WindowBytes/8, 0
	for i, n := range sizes {
		if limit = left / (len(sizes) - i); n > limit {
			break
		}
		left -= n
	}
	for _, r := range s.list {
		r.window.shrink(limit)
	}
}
