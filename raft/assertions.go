package raft

import (
	etcd "go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"peregrine/internal/base/invariant"
)

// These assertions run in every build. A failed one stops the replica, whose stored state stays valid.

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
		switch {
		case m.GetType() != pb.MsgStorageAppend:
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

// assertAppliable checks that the entry after the applied index is committed, and is in its place in the tail.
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
