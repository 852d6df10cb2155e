package raft

import (
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Resume offers the entry again for which Machine.Apply has returned false.
func (r *Replica) Resume() {
	r.unpause()
	r.touch()
}

func (r *Replica) unpause() {
	if r.applyState == applyPaused {
		applyTransitions.Enter(&r.applyState, applyReady)
	}
}

// apply passes the committed entries to the machine, and tells the library the applied index.
func (r *Replica) apply() {
	from, ahead := r.tail.applied, r.Ahead()
	for r.finishCheckpoint(); r.mayApply(); r.finishCheckpoint() {
		if r.shard.budget <= 0 && r.tail.applied > from {
			r.postponed = true
			r.shard.postponed = append(r.shard.postponed, r)
			break
		}
		if !r.passes(r.assertAppliable()) || !r.applyEntry(r.tail.at(r.tail.applied+1)) {
			break
		}
		r.tail.advance()
	}
	if ahead && r.serveState == following && !r.Ahead() {
		r.changeDue = true
	}
	if r.running() && r.applyState != installing && r.tail.applied > from {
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
	m.Entries = r.tail.between(from, r.tail.applied)
	_ = r.node.Step(m)
	m.Entries = nil
	return nil
}

func (r *Replica) mayApply() bool {
	return r.running() && r.tail.applied < r.appliable && r.applyState == applyReady && !r.postponed
}

func (r *Replica) applyEntry(e *pb.Entry) (done bool) {
	index := Index(e.GetIndex())
	term := Term(e.GetTerm())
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
	applyTransitions.Enter(&r.applyState, applyPaused) // before the call, because Apply may call Resume
	r.applying = true
	done = r.machine.Apply(Entry{index, term, e.Data})
	r.applying = false
	if done {
		r.unpause()
	}
	return done && r.running()
}

// Reload discards the uncommitted changes, see Machine.Reload. A former leader needs it before it can restore a snapshot,
// or write a checkpoint without a quorum. A current leader gets Follow, and later Lead again.
func (r *Replica) Reload() {
	if !r.running() || r.rebuilding() {
		return
	}
	r.shard.stats.Reloads++
	applyTransitions.Enter(&r.applyState, reloadDue)
	r.stepDown()
	r.capturing = false
	r.tip = position{}
	r.touch()
	if ls := r.lead; ls != nil {
		ls.wanted = nil
		for i := range ls.followers {
			r.SnapshotSent(ls.followers[i].id, false)
		}
	}
}

func (r *Replica) requestReload() {
	if r.applyState == reloadDue {
		r.demote()
		if r.running() {
			applyTransitions.Enter(&r.applyState, reloadRunning)
			r.machine.Reload(r.tail.applied)
		}
	}
}

// Reloaded completes Machine.Reload. rec comes from NewReload and has got the records. If it has not reached the
// right entry, the replica stops with ErrLostState. Errors: ErrInvalid if no reload runs, or the reason of a stop.
func (r *Replica) Reloaded(rec *Recovery) error {
	switch {
	case !r.running():
		return r.err
	case r.applyState != reloadRunning || !rec.reload || rec.upTo != r.tail.applied:
		return fmt.Errorf("%w: not the reload that was asked for", ErrInvalid)
	}
	if err := rec.Finish(); err != nil {
		r.lose(fmt.Sprintf("a reload has failed: %v", err))
	} else if rec.group != r.group || rec.id != r.id || rec.tail.term(rec.upTo) != r.tail.term(rec.upTo) {
		r.lose("a reload has read other entries")
	}
	applyTransitions.Enter(&r.applyState, applyReady)
	r.touch()
	return r.err
}
