package raft

import (
	"errors"

	etcd "go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"peregrine/internal/base/invariant"
)

// Except for assertTrimmed, these assertions run in every build. A failed one stops the replica, whose stored state stays valid.

// assertReady checks a result of the library before the replica stores or sends any of it.
func (r *Replica) assertReady(ready *etcd.Ready) error {
	commit := r.commit
	if h := ready.HardState; h != nil {
		commit = Index(h.GetCommit())
		if term := Term(h.GetTerm()); term < r.term {
			return invariant.Failf("the term moves back from %d to %d", r.term, term)
		}
	}
	last := r.tail.last()
	for _, m := range ready.Messages {
		switch kind := m.GetType(); {
		case kind == pb.MsgAppResp || kind == pb.MsgVoteResp:
			return invariant.Failf("raft: invariant I1: the library sends %v without waiting for an fsync", kind)
		case kind != pb.MsgStorageAppend:
		case m.Snapshot != nil:
			last = Index(m.Snapshot.GetMetadata().GetIndex())
		case len(m.Entries) > 0:
			first := Index(m.Entries[0].GetIndex())
			if first <= r.commit || first > last+1 {
				return invariant.Failf("entry %d is written to a log that is committed up to %d and ends at %d", first, r.commit, last)
			}
			last = first + Index(len(m.Entries)) - 1
		}
	}
	if commit < r.commit {
		return invariant.Failf("the commit index moves back from %d to %d", r.commit, commit)
	}
	if commit < r.tail.applied || commit > last {
		return invariant.Failf("the commit index %d is not between the applied index %d and the last index %d", commit, r.tail.applied, last)
	}
	return nil
}

// assertAppliable checks that the entry after the applied index is committed, and is in its place in the tail (I3).
func (r *Replica) assertAppliable() error {
	next := r.tail.applied + 1
	if next > min(r.commit, r.tail.last()) {
		return invariant.Failf("entry %d is applied from a log that is committed up to %d and ends at %d", next, r.commit, r.tail.last())
	}
	if index := Index(r.tail.at(next).GetIndex()); index != next {
		return invariant.Failf("entry %d is applied in place of entry %d", index, next)
	}
	return nil
}

// assertReleasable checks that the present leadership has committed the commit index (I2).
func (r *Replica) assertReleasable() error {
	if term := r.tail.term(r.commit); term != r.term {
		return invariant.Failf("raft: invariant I2: entry %d of term %d is released in term %d", r.commit, term, r.term)
	}
	return nil
}

// assertProposable checks that the machine holds no uncommitted proposal of another term (I3).
func (r *Replica) assertProposable() error {
	if r.Ahead() && r.tip.term != r.term {
		return invariant.Failf("raft: invariant I3: a proposal of term %d follows one of term %d", r.term, r.tip.term)
	}
	return nil
}

// assertCaptured checks that the state of a checkpoint is committed (I4).
func (r *Replica) assertCaptured() error {
	if r.checkpoint > r.commit {
		return invariant.Failf("raft: invariant I4: a checkpoint at %d, but the commit index is %d", r.checkpoint, r.commit)
	}
	return nil
}

// assertMaySend checks that the replica has not lost state (I5). It has stopped in that case, so the caller only drops its message.
func (r *Replica) assertMaySend() error {
	if !r.running() && errors.Is(r.err, ErrLostState) {
		return invariant.Failf("raft: invariant I5: a message follows the stop: %v", r.err)
	}
	return nil
}

// assertTrimmed checks that a replica uses no memory for entries once it has applied them and all members have them (I6).
// A violation only wastes memory, which is no reason to stop a replica in production.
func (r *Replica) assertTrimmed() error {
	t := &r.tail
	if invariant.Enabled && min(r.floor, t.applied) >= t.last() && (len(t.entries) > 0 || t.own.bytes() != 0) {
		return invariant.Failf("raft: invariant I6: an idle replica keeps %d entries and counts %d bytes", len(t.entries), t.own.bytes())
	}
	return nil
}

// passes stops the replica if an assertion has failed.
func (r *Replica) passes(failure error) bool {
	if failure != nil {
		r.stop(failure)
	}
	return failure == nil
}
