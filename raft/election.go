package raft

import etcd "go.etcd.io/raft/v3"

// setLeader handles a change of the library's role or leader. oldTerm is the term before that change.
func (r *Replica) setLeader(leader ReplicaID, oldTerm Term) {
	if r.leader != 0 && r.term > oldTerm {
		r.cause = CauseElection
	}
	if r.lead != nil && r.role != Leader {
		switch {
		case r.term == oldTerm+1 && r.lead.hasAskedSuccessor(): // any message of the new term may precede the vote request
			r.cause = CauseTransfer
		case r.term > oldTerm:
		case r.members.votes(r.id):
			r.cause = CauseNoQuorum
		default:
			r.cause = CauseRemoved
		}
		if leader == 0 && r.lead.hasAskedSuccessor() {
			r.succession.successor = r.lead.successor
		}
		r.stepDown()
		r.lead = nil
		r.succession.resign(oldTerm)
	}
	if r.lead == nil && r.role == Leader {
		r.becomeLeader()
	}
	if leader != 0 {
		r.timer.attempts = 0
		r.timer.preferred = false
		r.succession.successor = 0
		r.timer.cancel()
	}
	r.changeDue = r.changeDue || leader != r.leader
	r.leader = leader
	r.tail.setLeaderless(leader == 0)
}

// forgetLeader lets a follower vote and campaign again. Followers are never ticked, so without this call they would trust
// their leader forever.
func (r *Replica) forgetLeader(cause Cause) {
	r.cause = cause
	r.timer.takeOver = false
	r.do(func(n *etcd.RawNode) { _ = n.ForgetLeader() })
}

// askedForVote draws conclusions from a vote request, before the library answers it.
func (r *Replica) askedForVote(b *body) {
	last := r.tail.last()
	switch lastTerm := r.tail.term(last); {
	case r.lead != nil:
		r.wake(b.from)
	case b.from == r.leader && b.term > r.term:
		r.forgetLeader(CauseResigned)
	case b.kind == kindPreVote && r.role != Candidate && (b.logTerm < lastTerm || (b.logTerm == lastTerm && b.index < last)):
		r.timer.resetDelay() // the sender has no leader, and cannot get this vote
	}
}

// SetReluctant delays the campaigns of the replica by ten heartbeats, so that another voter wins if one can. The
// replica still votes, and accepts a transfer.
func (r *Replica) SetReluctant(lowPriority bool) {
	if r.timer.lowPriority != lowPriority {
		r.timer.lowPriority = lowPriority
		r.timer.cancel()
		r.touch()
	}
}
