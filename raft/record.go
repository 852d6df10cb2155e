package raft

import (
	"bytes"
	"fmt"
	"math"

	pb "go.etcd.io/raft/v3/raftpb"

	"peregrine/internal/base/fields"
)

// A record begins with its type and its serial number. The records of a replica are numbered without gaps, so a
// recovery knows which records a checkpoint replaces, and whether one is missing. All numbers are uvarints.
//
//	first   type | serial | state
//	vote    type | serial | term | vote
//	entry   type | serial | index | term | change (0 or 1) | index-commit | index-base | data
//	lost    type | serial | lostDiverged, or nothing; see also Vouch
//	        type | serial | lostNothing | applied | base; see replayMemory
//
//	state   version | group | replica | serial | term | vote | commit | index | term at index | members | entries
//
// An entry replaces all entries from its index on. base is the beginning of the tail. A checkpoint is a state.
// The data of a change is the library's ConfChangeV2 in protocol buffers. The commit log adds checksums.
const (
	recordFirst = 1
	recordVote  = 2
	recordEntry = 3
	recordLost  = 4

	stateVersion = 1
)

func (r *Replica) beginRecord(recordType uint64) []byte {
	r.serial++
	return fields.Append(r.shard.head[:0], recordType, r.serial)
}

func (r *Replica) write(head, body []byte) {
	r.shard.head = head
	r.shard.stats.Records++
	r.mark = r.log.Append(head, body)
	r.shard.written = max(r.shard.written, r.mark)
}

func (r *Replica) writeFirst() {
	head := r.beginRecord(recordFirst)
	r.write(r.appendState(head), nil)
}

func (r *Replica) writeVote() {
	r.write(fields.Append(r.beginRecord(recordVote), uint64(r.term), uint64(r.vote)), nil)
}

// writeEntry also stores the commit index, which has no record of its own: that would cost a second fsync for each
// proposal. The index stops at the entry, because a crash may lose the next record.
func (r *Replica) writeEntry(e *pb.Entry) {
	index := e.GetIndex()
	r.write(fields.Append(r.beginRecord(recordEntry), index, e.GetTerm(), fields.Bit(isChange(e)),
		index-min(index, uint64(r.commit)), index-uint64(r.tail.base.index)), e.Data)
	r.shard.replay.set(r, r.tail.own.bytes())
}

func (r *Replica) writeLost() { r.write(r.beginRecord(recordLost), nil) }

// Vouch writes a record which proves to a recovery that damage before it has hit no record of this replica. It repeats the
// last serial number, so its own loss does no harm. A recovery that lacks that number reads it as a loss.
func (r *Replica) Vouch() {
	if r.running() && r.serial > 0 && r.applyState != installing {
		r.write(fields.Append(r.shard.head[:0], recordLost, r.serial), nil)
	}
}

func (r *Replica) appendState(dst []byte) []byte {
	at := r.appliedPosition()
	dst = fields.Append(dst, stateVersion, uint64(r.group), uint64(r.id), r.serial, uint64(r.term), uint64(r.vote), uint64(r.commit),
		uint64(at.index), uint64(at.term))
	return appendEntries(appendMembers(dst, r.members), r.tail.between(at.index, r.tail.last()))
}

// readState starts a recovery from a checkpoint or a first record.
func (rec *Recovery) readState(r *reader) error {
	if version := r.Number(); !r.Failed() && version != stateVersion {
		return fmt.Errorf("%w: stored state of version %d", ErrVersion, version)
	}
	rec.group = GroupID(r.Number())
	rec.id = r.replica()
	rec.serial = r.counter()
	rec.term = Term(r.counter())
	rec.vote = r.replica()
	rec.commit = Index(r.counter())
	at := position{Index(r.UpTo(uint64(rec.commit))), Term(r.UpTo(uint64(rec.term)))}
	rec.members = r.members()
	rec.tail.reset(at)
	for _, e := range r.entries(at, rec.term, math.MaxInt) {
		e.Data = bytes.Clone(e.Data)
		rec.tail.put(e)
	}
	empty := at.index == 0
	if !r.Done() || rec.id == 0 || rec.term == 0 || rec.commit > rec.tail.last() || empty != (at.term == 0) ||
		empty != (len(rec.members.Voters) == 0) {
		return damaged("its stored state")
	}
	rec.begun = true
	return nil
}

func (rec *Recovery) readVote(r *reader) error {
	term := Term(r.counter())
	vote := r.replica()
	if !r.Done() || term < rec.term {
		return damaged("the record of a vote")
	}
	rec.term = term
	rec.vote = vote
	return nil
}

func (rec *Recovery) readEntry(r *reader) error {
	t := &rec.tail
	index := Index(r.UpTo(uint64(t.last()) + 1))
	term := Term(r.UpTo(uint64(rec.term)))
	change := r.Flag()
	commit := index - Index(r.UpTo(uint64(index)))
	base := index - Index(r.UpTo(uint64(index)))
	if r.Failed() || index <= rec.commit || term < max(t.term(index-1), 1) || len(r.Rest) > EntryBytesMax {
		return damaged("the record of an entry")
	}
	t.put(newEntry(index, term, change, r.Rest))
	rec.commit, rec.floor = max(rec.commit, commit), base
	return nil
}

func damaged(what string) error { return fmt.Errorf("%w: %s: %w", ErrLostState, what, ErrMalformed) }
