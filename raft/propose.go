package raft

import (
	"encoding/binary"
	"fmt"
	"time"

	etcd "go.etcd.io/raft/v3"
)

// MayPropose reports whether the machine may change its state now. The machine asks before each turn, and proposes
// the changes of the turn before the shard gets another call.
//
// Errors: ErrNotLeader; ErrBusy while a limit is reached, the log is full, the members change or a leader transfer is in
// progress. Machine.Proceed or Machine.Follow follows ErrBusy.
func (r *Replica) MayPropose() error {
	if !r.serving() {
		return ErrNotLeader
	}
	if r.hasRoom() {
		return nil
	}
	if r.serveState == leading {
		serveTransitions.Enter(&r.serveState, throttled)
	}
	r.touch()
	return ErrBusy
}

func (r *Replica) hasRoom() bool {
	// Entries behind an uncommitted change could give the longest log to a member that may not campaign. It would
	// refuse its vote to all others if the leader failed then.
	if r.lead.transfer != noTransfer || r.lead.change > r.tail.applied {
		return false
	}
	s := r.shard
	open := r.tail.own.open
	return !s.full && open < s.options.GroupBytes && (open == 0 || !s.crowded()) && !s.awaitsFollowers(r)
}

// Propose replicates changes that the machine has made to its state already, and returns the index of their entry.
// data is borrowed. The limits of MayPropose do not apply, so a large turn can propose several entries.
//
// After an error the changes are in no entry, so the replica reloads. Errors: ErrNotLeader; ErrBusy during a leader
// transfer; ErrInvalid if data is empty or exceeds EntryBytesMax.
func (r *Replica) Propose(data []byte) (Index, error) {
	var err error
	switch {
	case !r.serving() || !r.passes(r.assertProposable()):
		err = ErrNotLeader
	case len(data) == 0 || len(data) > EntryBytesMax:
		err = fmt.Errorf("%w: an entry of %d bytes", ErrInvalid, len(data))
	case !r.do(func(n *etcd.RawNode) { err = n.Propose(data) }):
		err = ErrNotLeader
	case err != nil:
		err = ErrBusy
	default:
		r.tip = position{r.tail.last(), r.term}
		return r.tip.index, nil
	}
	r.Reload()
	return 0, err
}

// Tip returns the newest entry that the machine's state depends on. Output that has read the state waits until
// Machine.Release reaches this index.
func (r *Replica) Tip() Index { return max(r.tip.index, r.tail.applied) }

// Confirm asks a quorum whether the replica still leads, without a write to any disk. A linearizable answer that
// has no entry of its own, such as a read or a refusal, waits until Machine.Release reaches both the returned round
// and Tip. All calls before the next step share one round. Errors: ErrNotLeader.
func (r *Replica) Confirm() (Round, error) {
	if !r.serving() {
		return 0, ErrNotLeader
	}
	if !r.roundOpen {
		r.round++
		r.roundOpen = true
		r.touch()
	}
	return r.round, nil
}

// askAllEvery is the time for which further rounds go only to the followers that have answered best. If one of those fails, a
// later round or the next tick reaches the others.
const askAllEvery = 2 * time.Millisecond

func (r *Replica) askForConfirmation() {
	r.roundOpen = false
	if ls := r.lead; ls != nil && ls.asked < r.round {
		ls.asked = r.round
		if ls.fastestOnly = ls.askedAllAt != 0 && r.shard.now < ls.askedAllAt+askAllEvery; !ls.fastestOnly {
			ls.askedAllAt = r.shard.now
		}
		r.do(func(n *etcd.RawNode) { n.ReadIndex(binary.LittleEndian.AppendUint64(nil, uint64(r.round))) })
		ls.fastestOnly = false
	}
}

// skipsInRound reports whether a round leaves a follower out, because those that have answered later rounds make a quorum.
func (r *Replica) skipsInRound(f *follower) bool {
	ls := r.lead
	return f != nil && ls.fastestOnly && r.members.quorum(func(id ReplicaID) bool {
		other := ls.follower(id)
		return id == r.id || (other != nil && (other.reads > f.reads || (other.reads == f.reads && id < f.id)))
	})
}

// confirm takes the library's answer to askForConfirmation.
func (ls *leaderState) confirm(context []byte) {
	ls.confirmed = max(ls.confirmed, Round(binary.LittleEndian.Uint64(context)))
}

// promote starts the machine's leadership when it has applied the whole log.
func (r *Replica) promote() {
	if r.lead == nil || r.serveState != following || r.reloading() {
		return
	}
	if r.tail.applied == r.tail.last() && !r.Ahead() && !r.stranded() {
		serveTransitions.Enter(&r.serveState, leading)
		r.lead.released = 0
		r.machine.Lead(r.term)
	}
}

func (r *Replica) demote() {
	if r.serveState == steppingDown {
		serveTransitions.Enter(&r.serveState, following)
		r.machine.Follow()
	}
}

// release reports commits. A leader's log never changes, so each index names the entry that it has proposed.
func (r *Replica) release() {
	if ls := r.lead; r.serving() && (r.commit > ls.released || ls.confirmed > ls.reported) && r.passes(r.assertReleasable()) {
		ls.released = r.commit
		ls.reported = ls.confirmed
		r.machine.Release(ls.released, ls.reported)
	}
}

func (r *Replica) proceed() {
	switch s := r.shard; {
	case r.serveState != throttled:
	case r.hasRoom():
		serveTransitions.Enter(&r.serveState, leading)
		r.machine.Proceed()
	case s.crowded() && !r.blocked:
		r.blocked = true
		s.blocked = append(s.blocked, r)
	}
}
