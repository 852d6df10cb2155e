package raft

import (
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Resume offers the entry again for which Machine.Apply has returned false.
func (r *Replica) Resume() {
	r.paused = false
	r.touch()
}

// apply passes the committed entries to the machine, and tells the library how far that has come.
func (r *Replica) apply() {
	from, ahead := r.window.applied, r.Ahead()
	for r.finishCheckpoint(); r.mayApply(); r.finishCheckpoint() {
		if r.shard.budget <= 0 && r.window.applied > from {
			r.postponed = true
			r.shard.postponed = append(r.shard.postponed, r)
			break
		}
		if !r.applyEntry(r.window.at(r.window.applied + 1)) {
			break
		}
		r.window.advance()
	}
	if ahead && !r.leads && !r.Ahead() {
		r.changeDue = true
	}
	if r.node != nil && !r.installing && r.window.applied > from {
		if err := r.reportApplied(from); err != nil {
			r.stop(err)
		}
	}
}

// reportApplied tells the library about the entries after from. The library has no results then, and keeps nothing of
// the message.
func (r *Replica) reportApplied(from Index) (err error) {
	defer catch(&err)
	m := r.shard.applied
	m.Entries = r.window.between(from, r.window.applied)
	_ = r.node.Step(m)
	m.Entries = nil
	return nil
}

func (r *Replica) mayApply() bool {
	return r.node != nil && r.window.applied < r.appliable && !r.paused && !r.postponed && !r.reloading && !r.installing
}

func (r *Replica) applyEntry(e *pb.Entry) (done bool) {
	index, term := Index(e.GetIndex()), Term(e.GetTerm())
	proposed := index <= r.tip.index
	switch {
	case proposed && term != r.tip.term:
		r.Reload() // another leader's entry has taken the place of a proposal
		return false
	case isChange(e):
		return r.applyChange(e)
	case proposed || len(e.Data) == 0:
		return true
	}
	r.shard.budget -= entryBytes(e)
	r.applying, r.paused = true, true // Apply may call Resume
	done = r.machine.Apply(Entry{index, term, e.Data})
	r.applying, r.paused = false, r.paused && !done
	return done && r.node != nil
}

// Reload gives up the changes that are not committed, see Machine.Reload. A former leader needs it before it can
// restore a snapshot, or write a checkpoint without a quorum. A current leader gets Follow, and later Lead again.
func (r *Replica) Reload() {
	if r.node == nil || r.reloading || r.installing {
		return
	}
	r.shard.stats.Reloads++
	r.reloading, r.reloadDue, r.capturing, r.paused, r.tip = true, true, false, false, position{}
	r.touch()
	if o := r.office; o != nil {
		o.serving, o.wanted = false, nil
		for i := range o.followers {
			r.SnapshotSent(o.followers[i].id, false)
		}
	}
}

func (r *Replica) requestReload() {
	if r.reloadDue {
		if r.demote(); r.node != nil {
			r.reloadDue = false
			r.machine.Reload(r.window.applied)
		}
	}
}

// Reloaded completes Machine.Reload. rec comes from NewReload and has got the records. If it has not reached the
// right entry, the replica stops with ErrLostState. Errors: ErrInvalid if no reload runs, or the reason of a stop.
func (r *Replica) Reloaded(rec *Recovery) error {
	switch {
	case r.node == nil:
		return r.err
	case !r.reloading || r.reloadDue || !rec.reload || rec.upTo != r.window.applied:
		return fmt.Errorf("%w: not the reload that was asked for", ErrInvalid)
	}
	if err := rec.Finish(); err != nil {
		r.lose(fmt.Sprintf("a reload has failed: %v", err))
	} else if rec.group != r.group || rec.id != r.id || rec.window.term(rec.upTo) != r.window.term(rec.upTo) {
		r.lose("a reload has read other entries")
	}
	r.reloading = false
	r.touch()
	return r.err
}
