package raft

import "time"

// nextMultiple returns the first multiple of period after now. Timers that use it fire together, which saves wake-ups.
func nextMultiple(now, period time.Duration) time.Duration { return now - now%period + period }

// exchange does one step of the slow exchange. An idle group sends nothing by itself, so a lost resignation or a
// replica that has vanished would go unnoticed. Leaders and followers therefore tell each other their term and commit
// index in turn. A step visits a fixed number of replicas, and calls neither the library nor a machine.
func (s *Shard) exchange() {
	if s.now < s.exchangeAt {
		return
	}
	s.exchangeAt = nextMultiple(s.now, s.options.Exchange)
	s.buffers.age()
	if s.now >= s.framesAgeAt {
		s.framesAgeAt = s.now + framesAge
		for _, p := range s.peers {
			p.age()
		}
	}
	s.freeSlots() // so that no slot keeps a closed replica in memory
	for range min(len(s.list), exchangeReplicas) {
		if s.exchanged >= len(s.list) {
			s.exchanged = 0
		}
		r := s.list[s.exchanged]
		s.exchanged++
		switch {
		case r.lead != nil && !r.busy:
			for i := range r.lead.followers {
				r.tell(r.lead.followers[i].id, kindLeading, r.term)
			}
		case r.lead == nil && r.leader != 0:
			r.tell(r.leader, kindFollowing, r.term)
		}
	}
}

// receiveControl handles the messages that the library does not know. They wake a leader, make a follower forget its
// leader, or delay reads (read_index.go), so a late message costs time and never safety.
func (r *Replica) receiveControl(b *body) {
	f := r.lead.follower(b.from)
	switch b.kind {
	case kindLeading:
		r.raiseGoal(b.term, b.commit)
		if b.term != r.term || b.from != r.leader || b.commit > r.commit {
			r.tell(b.from, kindWake, r.term)
		} else {
			r.floor = Index(b.extra)
			r.tail.trim(r.floor)
		}
	case kindFollowing:
		if b.term <= r.term && r.succession.campaigns() {
			return
		}
		if r.lead == nil || b.term > r.term {
			r.tell(b.from, kindResign, b.term)
		} else if f != nil && (f.absent || b.term < r.term || (b.commit < f.commit && !r.busy)) {
			r.wake(b.from)
		}
	case kindResign:
		if b.from == r.leader && b.term >= r.term {
			r.forgetLeader(CauseResigned)
			r.succession.hearResignation(b)
		} else if b.from == r.succession.successor && b.term >= r.term {
			r.succession.hearRefusal(b.from)
		}
	case kindWake:
		r.wake(b.from)
		if (r.timer.preferred || r.stranded()) && r.role != Candidate {
			r.timer.resetDelay() // another replica has been created
		}
	case kindAskCommit:
		if f != nil && b.term == r.term {
			r.readIndex.take(&f.question, b.from, b.extra)
		}
	case kindCommit:
		r.readIndex.hearCommit(b)
	case kindAbsent:
		r.succession.hearRefusal(b.from)
		if b.from == r.leader {
			r.forgetLeader(CauseResigned)
		} else if f != nil && !f.absent {
			f.absent = true
			r.unreachable(b.from)
		}
	}
}
