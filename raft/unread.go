package raft

import "go.etcd.io/raft/v3/tracker"

// When messages arrive one at a time, telling followers the commit index takes a third of all frames, and each frame wakes
// its receiver. If nobody reads an entry on the followers, they learn of its commit with the next entry or within two
// ticks. This is equivalent to message loss, so it changes no guarantee.

// unread is the newest run of such entries: the indexes in (from, to].
type unread struct{ from, to Index }

// MarkUnread reports that nobody waits for followers to apply the newest proposal.
func (r *Replica) MarkUnread() {
	if r.lead == nil {
		return
	}
	u := &r.lead.unread
	if u.to+1 < r.tip.index {
		u.from = r.tip.index - 1
	}
	u.to = r.tip.index
}

// omitsCommit reports whether a commit index would commit only unread entries on a follower, and few enough for LacksOnly.
func (r *Replica) omitsCommit(f *follower, commit Index) bool {
	u := r.lead.unread
	return u.from <= f.told && commit <= u.to && r.tip.index <= f.told+lackedMax
}

// omitsBeat reports whether a tick has nothing to ask a follower: it has confirmed the last entry since the tick before.
func (r *Replica) omitsBeat(f *follower) bool {
	ls := r.lead
	return f.state == tracker.StateReplicate && f.match > f.tickMatch && f.match == r.tail.last() &&
		f.commit != 0 && ls.confirmed == r.round && r.omitsCommit(f, f.match)
}

// lackedMax bounds the entries that LacksOnly examines.
const lackedMax = 64

// LacksOnly reports whether a follower holds its leader's entries up to index, and ignorable is true for each one that the
// machine lacks. index must be above Tip. data is borrowed.
func (r *Replica) LacksOnly(index Index, ignorable func(data []byte) bool) bool {
	t := &r.tail
	if r.role != Follower || r.Ahead() || r.rebuilding() || index <= t.applied || index > t.applied+lackedMax {
		return false
	}
	if term := t.term(index); term == 0 || term < max(r.term, r.heard.term) { // the leader may have other entries there
		return false
	}
	for _, e := range t.between(t.applied, index) {
		if !ignorable(e.Data) {
			return false
		}
	}
	return true
}
