package raft

import "peregrine/internal/base/fields"

// Each entry record stores the commit index and the start of the tail at the time of writing. So a recovery holds the entries that the
// replica had at its last record, although they may have left the tail since. Over many groups that adds up to much more than the shard has
// ever had at once. When that sum has grown by Options.ShardBytes, the replicas whose tails have shrunk write a record of their progress.
// It repeats the last serial number, like the record of Vouch, so earlier versions skip it.

// lostNothing follows the serial number of a record of progress, which has the type recordLost.
const lostNothing = 2

// replayLeast is the size from which a tail counts. Below it, a record would cost more than it saves.
const replayLeast = 32 << 10

// replayMemory has the bytes of the entries that a recovery of a shard would hold.
type replayMemory struct {
	bytes int // the sum of Replica.replayBytes
	low   int // the least value of bytes since the last records of progress
}

// set changes the part of one replica.
func (m *replayMemory) set(r *Replica, bytes int) {
	if bytes < min(replayLeast, r.shard.options.ShardBytes/8) {
		bytes = 0
	}
	m.bytes += bytes - r.replayBytes
	m.low, r.replayBytes = min(m.low, m.bytes), bytes
}

// limit runs in each step.
func (m *replayMemory) limit(s *Shard) {
	if m.bytes-m.low <= s.options.ShardBytes || s.full {
		return
	}
	for _, r := range s.list {
		if t := &r.tail; t.own.bytes() < r.replayBytes/2 && r.running() && !r.rebuilding() {
			r.write(fields.Append(s.head[:0], recordLost, r.serial, lostNothing, uint64(t.applied), uint64(t.base.index)), nil)
			m.set(r, t.own.bytes())
		}
	}
	m.low = m.bytes
}

// readProgress reads the rest of a record of type recordLost that repeats the last serial number.
func (rec *Recovery) readProgress(r *reader) error {
	if len(r.Rest) == 0 || r.Number() != lostNothing {
		return nil
	}
	applied := r.UpTo(uint64(rec.tail.last()))
	base := r.UpTo(applied)
	if !r.Done() {
		return damaged("the record of its progress")
	}
	rec.commit, rec.floor = max(rec.commit, Index(applied)), Index(base)
	return nil
}
