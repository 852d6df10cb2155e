package raft

// A replica that must show all writes up to a moment asks its leader for the commit index (the read index of the raft
// thesis, section 6.4). The leader answers when a quorum has confirmed it after the question.

// readIndex is the state of the questions that a replica asks. On a leader, it also answers those of all members.
type readIndex struct {
	replica         *Replica
	asked, answered uint64 // the numbers of the newest question, and of the newest one with an answer
}

// question is the open question of one member to its leader.
type question struct {
	number uint64 // 0: none is open
	round  Round  // confirms the leader; 0: it is not asked for yet
}

// AskCommit asks the leader, which may be this replica, for its commit index. number must exceed that of any earlier
// question. A question may be lost, and the leader ignores it while an earlier one is open. Machine.Changed reports the
// answer.
func (r *Replica) AskCommit(number uint64) {
	r.readIndex.asked = number
	switch {
	case !r.running():
	case r.lead != nil:
		r.readIndex.take(&r.lead.question, r.id, number)
	case r.leader != 0:
		r.transmit(&body{kind: kindAskCommit, from: r.id, to: r.leader, term: r.term, extra: number})
	}
}

// Answered returns the number of the last question that has an answer. Horizon covers each entry that was committed
// before that question.
func (r *Replica) Answered() uint64 { return r.readIndex.answered }

// Quorum reports whether the voters on this server and on the servers for which heard is true are a quorum.
func (r *Replica) Quorum(heard func(ServerID) bool) bool {
	return r.members.quorum(func(id ReplicaID) bool { return id == r.id || heard(id.Server()) })
}

// take notes the question of a member that was in the leader's term when it asked.
func (ri *readIndex) take(q *question, from ReplicaID, number uint64) {
	r := ri.replica
	switch {
	case r.serving() && r.quorumWith(from):
		ri.tellCommit(from, number) // a later leader would have needed the vote of one of the two
	case q.number == 0:
		q.number = number
		r.touch()
	}
}

// answerAll asks for the confirmation of new questions, and answers those that have it.
func (ri *readIndex) answerAll() {
	r := ri.replica
	if !r.serving() {
		return
	}
	ls := r.lead
	ri.answer(&ls.question, r.id)
	for i := range ls.followers {
		ri.answer(&ls.followers[i].question, ls.followers[i].id)
	}
}

func (ri *readIndex) answer(q *question, from ReplicaID) {
	switch ls := ri.replica.lead; {
	case q.number == 0:
	case q.round == 0 && ls.transfer == noTransfer: // a transfer waits for the last round
		q.round, _ = ri.replica.Confirm() // the replica serves
	case q.round != 0 && q.round <= ls.confirmed:
		ri.tellCommit(from, q.number)
		*q = question{}
	}
}

func (ri *readIndex) tellCommit(to ReplicaID, number uint64) {
	r := ri.replica
	answer := body{kind: kindCommit, from: r.id, to: to, term: r.term, commit: r.commit, extra: number}
	if to == r.id {
		ri.hearCommit(&answer)
	} else {
		r.transmit(&answer)
	}
}

// hearCommit handles the answer to a question. A leader's answer is void once a later leader has reported a commit index; see raiseGoal.
func (ri *readIndex) hearCommit(b *body) {
	r := ri.replica
	if b.extra <= ri.answered || b.extra > ri.asked || b.term < r.heard.term {
		return
	}
	r.raiseGoal(b.term, b.commit)
	ri.answered = b.extra
	r.changeDue = true
	r.touch()
}
