package raft

import "time"

// Each frame with entries costs its receiver an fsync, and delays the frames behind it. So messages that nobody waits for
// linger: they are sent with the next urgent message on the entries lane, or after lingerTime. This is equivalent to a
// network delay, so it changes no guarantee.
const lingerTime = time.Millisecond

// lingering is the part of a shard that delays the frames of entries.
type lingering struct {
	lazy   bool          // the library handles a lazy proposal now
	prompt bool          // the frames leave at the end of this step
	held   bool          // the time limit is suspended
	sendBy time.Duration // 0: nothing lingers
}

// ProposeLazily is Propose for changes that no output waits for. The entry leaves with the next one of the shard, at
// Shard.Hurry, or after a millisecond.
func (r *Replica) ProposeLazily(data []byte) (Index, error) {
	r.shard.lazy = true
	defer func() { r.shard.lazy = false }()
	return r.Propose(data)
}

// Hold suspends the time limit of lingering entries, or applies it again. The caller bounds the time of a hold.
func (s *Shard) Hold(held bool) { s.held = held }

// Hurry makes the next step send all entries.
func (s *Shard) Hurry() { s.prompt = true }

// Lingering reports whether the last step has kept entries back. Their records need not be written yet either.
func (s *Shard) Lingering() bool { return s.sendBy != 0 && !s.prompt }

// mayLinger reports whether a message on the lane of entries may wait. A commit index may wait if another one will follow.
// During a hold, so may the probe after a tick, which would otherwise send the held entries.
func (s *Shard) mayLinger(b *body) bool {
	probes := s.repairing && len(b.entries) == 0
	return b.kind == kindAppend && (s.lazy || (b.flag && b.commit < b.index) || (s.held && probes))
}

// flush sends the frames that are due.
func (s *Shard) flush() {
	due := s.prompt || (s.sendBy != 0 && s.now >= s.sendBy && !s.held)
	kept := s.unsent[:0]
	for _, p := range s.unsent {
		s.sendFrame(p, LaneControl)
		if due {
			s.sendFrame(p, LaneEntries)
		}
		if p.unsent = len(p.frames[LaneEntries]) > 0; p.unsent {
			kept = append(kept, p)
		}
	}
	clear(s.unsent[len(kept):])
	s.unsent = kept
	s.prompt = false
	if len(kept) == 0 {
		s.sendBy = 0
	} else if s.sendBy == 0 {
		s.sendBy = s.now + lingerTime
	}
}
