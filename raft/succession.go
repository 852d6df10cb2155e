package raft

import "slices"

// A successor may hold work for its machine that no other replica has any more. So it has to win the election of its
// transfer, however slow the disks and links are. No timeout cancels that election:
//
//   - The leader proposes nothing from its request to campaign until the successor has confirmed a withdrawal. So no log is longer.
//   - The successor repeats its vote request in the same term, so late votes still count.
//   - The other replicas neither campaign nor grant pre-votes. They ask the successor instead, which is silent while it can win.
//
// The succession ends when a leader is known, when the successor is unreachable, and when it can no longer get a quorum.

// succession is a replica's view of the election that a transfer has begun.
type succession struct {
	replica   *Replica
	successor ReplicaID   // the replica itself if it campaigns; 0: there is no such election
	refusers  []ReplicaID // the voters that have refused the replica's own campaign
	declines  bool        // the follower ignores the transfers of this term
}

// await leaves the election to another voter.
func (s *succession) await(successor ReplicaID) {
	if r := s.replica; r.leader == 0 && successor != r.id && r.members.votes(successor) {
		s.successor = successor
	}
}

// begin starts the campaign that the leader has asked for.
func (s *succession) begin() {
	r := s.replica
	r.step((&body{kind: kindTakeOver, from: r.leader, to: r.id, term: r.term}).toLibrary())
	r.cause = CauseTransfer
	if r.role == Candidate {
		s.successor = r.id
		s.refusers = nil
	}
}

// campaigns reports whether the replica is the successor, and can still win.
func (s *succession) campaigns() bool {
	r := s.replica
	mayGrant := func(id ReplicaID) bool { return r.reachable(id) && !slices.Contains(s.refusers, id) }
	return s.successor == r.id && r.role == Candidate && !r.stranded() && r.members.quorum(mayGrant)
}

// review ends a succession that cannot succeed, and reports whether one is in progress.
func (s *succession) review() bool {
	switch r := s.replica; {
	case s.successor == 0:
	case s.successor == r.id && !s.campaigns():
		s.successor = 0
		r.tellAll(r.members.all(), kindResign, r.term)
	case !r.reachable(s.successor):
		s.hearRefusal(s.successor)
	}
	return s.successor != 0
}

// hearRefusal handles a replica that does not campaign as the successor, or does not vote for this one.
func (s *succession) hearRefusal(from ReplicaID) {
	switch r := s.replica; {
	case s.successor == from:
		s.successor = 0
		r.timer.resetDelay()
	case s.successor == r.id && r.members.votes(from) && !slices.Contains(s.refusers, from):
		s.refusers = append(s.refusers, from)
		r.touch()
	}
}

// repeat runs instead of a campaign. The replica's term and vote must be on disk.
func (s *succession) repeat() {
	r := s.replica
	if s.successor != r.id {
		r.tell(s.successor, kindFollowing, r.term)
		return
	}
	last := r.tail.last()
	for _, id := range r.members.voters() {
		r.transmit(&body{kind: kindVote, flag: true, from: r.id, to: id, term: r.term, index: last, logTerm: r.tail.term(last)})
	}
}

// blocksPreVote reports whether a request for a pre-vote gets no answer. A replica that may not campaign has no timer, so such a
// request makes it ask the successor.
func (s *succession) blocksPreVote() bool {
	if !s.review() {
		return false
	}
	if s.successor != s.replica.id {
		s.repeat()
	}
	return true
}

// hearVoteRequest is called after the library's answer to a successor's vote request.
func (s *succession) hearVoteRequest(b *body) {
	switch r := s.replica; {
	case b.term < r.term: // the library has ignored it
		r.transmit(&body{kind: kindVoted, flag: true, from: r.id, to: b.from, term: r.term})
	case r.vote == b.from:
		s.await(b.from)
	}
}

// resign tells the members that the leadership of a term has ended, and names the successor if there is one.
func (s *succession) resign(term Term) {
	r := s.replica
	for _, id := range r.members.all() {
		r.transmit(&body{kind: kindResign, flag: s.successor != 0, from: r.id, to: id, term: term, commit: r.commit,
			index: Index(s.successor.Generation()), extra: uint64(s.successor.Server())})
	}
}

// hearResignation is called after the resignation of the replica's leader.
func (s *succession) hearResignation(b *body) {
	if server := ServerID(b.extra); b.flag && server.Valid() && b.index <= GenerationMax {
		s.await(NewReplicaID(server, uint32(b.index)))
	}
}
