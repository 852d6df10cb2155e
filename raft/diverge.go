package raft

import (
	"bytes"
	"fmt"
	"slices"

	"peregrine/internal/base/fields"
)

// A voter that returns with an older state can make its group commit other entries in place of committed ones, if Liveness
// does not refuse it. A replica that still has the former entries cannot follow any more. It stops with a distinct error,
// because it may be the last copy of them.

// ErrDiverged means that the leader contradicts an entry which the replica knows to be committed. It is an ErrLostState.
var ErrDiverged = fmt.Errorf("%w: its leader contradicts its committed entries", ErrLostState)

// lostDiverged follows the serial number of a record of type recordLost. Earlier versions ignore it.
const lostDiverged = 1

// Diverge stops the replica with ErrDiverged, also for later starts. A machine calls it if a committed entry or a snapshot
// contradicts its state.
func (r *Replica) Diverge(why string) {
	if r.running() {
		r.write(fields.Append(r.beginRecord(recordLost), lostDiverged), nil)
		r.stop(fmt.Errorf("%w: %s", ErrDiverged, why))
	}
}

// Roster returns a number that changes with the list of SetLiving, and so before each rescue. It is 0 without a list.
func (r *Replica) Roster() uint64 {
	if r.live == nil {
		return 0
	}
	return r.live.digest
}

// diverges handles a message that proves that the histories have diverged, and reports whether b is such a message.
func (r *Replica) diverges(b *body) bool {
	switch {
	case b.term < r.term:
	case b.kind == kindAppendAnswer && b.term == r.term && !b.flag && r.lead.follower(b.from) != nil && b.index > r.tail.last():
		// The member has committed entries that this leader never had. No elected leader has the first term, so the member stops.
		r.transmit(&body{kind: kindBeat, from: r.id, to: b.from, term: r.term, commit: b.index, logTerm: 1})
	case b.kind == kindBeat:
		return r.stopOnConflict(b.from, position{b.commit, b.logTerm})
	case b.kind == kindAppend:
		met := r.stopOnConflict(b.from, position{b.index, b.logTerm})
		for i := 0; !met && i < len(b.entries) && b.index+Index(i) < r.commit; i++ {
			index := b.index + Index(i) + 1
			e := b.entries[i]
			met = r.stopOnConflict(b.from, position{index, Term(e.GetTerm())}) || r.differs(b.from, index, e.Data)
		}
		return met
	}
	return false
}

// differs stops the replica if it has committed data that differs from what its leader sends. A leader restored from a
// backup can win a term twice.
func (r *Replica) differs(leader ReplicaID, index Index, data []byte) (stopped bool) {
	if index <= r.tail.base.index || bytes.Equal(r.tail.at(index).Data, data) || !slices.Contains(r.members.all(), leader) {
		return false
	}
	r.Diverge(fmt.Sprintf("%v has other data in the committed entry %d", leader, index))
	return true
}

// stopOnConflict stops the replica if an entry of its leader is inconsistent with the committed entries.
func (r *Replica) stopOnConflict(leader ReplicaID, at position) (stopped bool) {
	if at.term == 0 || r.commit == 0 {
		return false
	}
	own, committed := r.tail.term(at.index), r.tail.term(r.commit)
	fits := at.term >= committed
	if at.index <= r.commit {
		fits = at.term <= committed && (own == 0 || own == at.term)
	}
	if fits || !slices.Contains(r.members.all(), leader) { // a former member may not have heard of a rescue
		return false
	}
	r.Diverge(fmt.Sprintf("%v has entry %d in term %d, and this replica has committed entry %d in term %d", leader, at.index, at.term,
		r.commit, committed))
	return true
}
