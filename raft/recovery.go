package raft

import (
	"errors"
	"fmt"
	"math"
)

// A Recovery rebuilds a replica from its newest checkpoint and its records. It applies the committed entries while
// it reads, so it needs no more memory than the replica had. Any one goroutine may run it.
type Recovery struct {
	durable
	group GroupID
	id    ReplicaID
	apply func(Entry)
	usage usage
	floor Index // the beginning of the tail when the last entry was written

	reload bool
	upTo   Index // of a reload

	begun bool // a checkpoint or the first record was read
	doubt bool // records may be missing after the last one
	gaps  gaps
	err   error
}

// NewRecovery starts the recovery of a replica for Shard.Recover. checkpoint is the Checkpoint.Data that was stored
// with the machine's state, or nil if there is none; it is borrowed. apply gets the committed entries after that state.
func NewRecovery(checkpoint []byte, apply func(Entry)) *Recovery {
	return newRecovery(&Recovery{apply: apply}, checkpoint)
}

// NewReload is like NewRecovery, but for Replica.Reloaded. apply gets exactly the entries up to upTo. The records
// that were synced when Machine.Reload was called are enough.
func NewReload(checkpoint []byte, upTo Index, apply func(Entry)) *Recovery {
	return newRecovery(&Recovery{apply: apply, reload: true, upTo: upTo}, checkpoint)
}

func newRecovery(rec *Recovery, checkpoint []byte) *Recovery {
	rec.tail.total = &rec.usage
	if checkpoint != nil {
		rec.err = rec.readState(&reader{Rest: checkpoint})
	}
	return rec
}

// Record reads the next record of the replica, which is borrowed. It ignores records that the checkpoint replaces.
// Finish reports errors.
func (rec *Recovery) Record(record []byte) {
	if rec.err == nil {
		rec.err = rec.read(&reader{Rest: record})
	}
	if rec.err == nil {
		rec.err = rec.applyTo(rec.commit)
	}
	if rec.gaps.report != nil && errors.Is(rec.err, ErrLostState) {
		rec.readBehindGap(&reader{Rest: record})
	}
}

// Replaces reports whether Record would ignore a record, because the checkpoint replaces it. The head that Log.Append has
// received is enough for both.
func (rec *Recovery) Replaces(head []byte) bool {
	r := reader{Rest: head}
	r.Number()
	return r.counter() <= rec.serial && !r.Failed() && !rec.gaps.passed
}

// Damage reports a damaged range of the log at this place between the records. The caller leaves out ranges that end
// before the checkpoint's position. The replica has lost state unless a later record proves that none of its own
// records was in the range.
func (rec *Recovery) Damage() { rec.doubt = true }

func (rec *Recovery) read(r *reader) error {
	recordType, serial := r.Number(), r.counter()
	switch {
	case r.Failed():
		return damaged("the head of a record")
	case recordType < recordFirst || recordType > recordLost:
		return fmt.Errorf("%w: record of type %d", ErrVersion, recordType)
	case serial > rec.serial+1 || (!rec.begun && recordType != recordFirst):
		return fmt.Errorf("%w: record %d follows record %d", ErrLostState, serial, rec.serial)
	}
	rec.doubt = false
	switch {
	case serial == rec.serial && recordType == recordLost:
		return rec.readProgress(r)
	case serial <= rec.serial:
		return nil
	case !rec.begun:
		return rec.readState(r)
	}
	rec.serial = serial
	switch recordType {
	case recordVote:
		return rec.readVote(r)
	case recordEntry:
		return rec.readEntry(r)
	case recordLost:
		if r.Number() == lostDiverged {
			return fmt.Errorf("%w: an earlier run has noticed that", ErrDiverged)
		}
		return fmt.Errorf("%w: an earlier run has noticed that", ErrLostState)
	}
	return damaged("a second first record")
}

func (rec *Recovery) applyTo(index Index) (err error) {
	if rec.reload {
		index = min(index, rec.upTo)
	}
	for t := &rec.tail; t.applied < index; t.advance() {
		switch e := t.at(t.applied + 1); {
		case isChange(e):
			if rec.members, _, err = rec.members.after(e); err != nil {
				return fmt.Errorf("%w: %w", ErrLostState, err)
			}
		case len(e.Data) > 0:
			rec.apply(Entry{t.applied + 1, Term(e.GetTerm()), e.Data})
		}
	}
	rec.tail.trim(rec.floor)
	return nil
}

// Finish applies the remaining committed entries. Shard.Recover and Replica.Reloaded call it, too.
//
// Errors: ErrNoState; ErrVersion; ErrLostState. After damage, the caller must durably discard the replica before the
// log forgets that damage.
func (rec *Recovery) Finish() error {
	switch t := &rec.tail; {
	case rec.err != nil:
	case rec.doubt:
		rec.err = fmt.Errorf("%w: the log is damaged after its record %d", ErrLostState, rec.serial)
	case !rec.begun:
		rec.err = ErrNoState
	case !rec.reload:
		rec.err = rec.applyTo(rec.commit)
	case rec.upTo < t.applied || rec.upTo > t.last():
		rec.err = fmt.Errorf("%w: entry %d is not within %d to %d", ErrLostState, rec.upTo, t.applied, t.last())
	default:
		rec.err = rec.applyTo(rec.upTo)
	}
	return rec.err
}

// Salvage applies the entries that are not known to be committed. A replica learns of a commit only with a later entry, so
// these may have been acknowledged. Salvage is for the remains of a replica that never takes part in its group again. Call
// it after Finish, even after an error.
func (rec *Recovery) Salvage() {
	if rec.gaps.passed {
		rec.applyOpen(math.MaxUint64)
	} else if rec.begun && !rec.reload {
		_ = rec.applyTo(rec.tail.last()) // only the entries before a damaged one are recoverable
		rec.err = fmt.Errorf("%w: it has applied entries that may not be committed", ErrLostState)
	}
}

// Replica returns the ids that the stored state has. They are 0 until a checkpoint or a record has been read.
func (rec *Recovery) Replica() (GroupID, ReplicaID) { return rec.group, rec.id }
