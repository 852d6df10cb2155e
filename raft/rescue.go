package raft

import (
	"fmt"
	"hash/fnv"
	"slices"

	etcd "go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"peregrine/internal/base/fields"
)

// A group is stranded if so many voters have lost their state that the others are not a quorum. A rescue gives it new
// voters. The leader acts on behalf of the lost voters, and only as far as all living replicas agree:
//
//  1. The lost voters vote for a candidate when every living replica has done so, including the empty ones and the
//     learners. So the winner has the longest log that is left, and no other replica can lead in that term. A candidate
//     whose log contradicts an entry that a living replica knows to be committed gives up its state.
//  2. The lost voters confirm an entry when every living voter has stored it. So each later leader has that entry.
//  3. The leader replaces the lost voters by an ordinary membership change. Machine.Lead waits for the end of that change,
//     so no answer depends on a lost voter.
//
// A rescue can lose entries, but none that a living replica has applied. It stores nothing of its own, and begins again
// after a failure. Decision 18 has the argument.

// liveReplicas tells which replicas of a group can still run.
type liveReplicas struct {
	living []ReplicaID // sorted
	first  []ReplicaID // the voters after a rescue
	lost   func(ReplicaID) bool
	digest uint64 // of living; never 0

	// The current vote request of a rescue.
	awaited kind // of the answers; 0: none
	term    Term
	granted []ReplicaID
}

// SetLiving names the replicas that are left after others have lost their state. lost reports whether a replica will never run again. It
// must be false for a replica that may be newer than the caller's knowledge, and must stay true in later calls. Messages of lost replicas
// are dropped. If the others are not a quorum, the replicas rescue the group as soon as all of them are up and have got the same list. The
// leader and the first ones of the list become the voters, at most VotersMax. The list is not stored. Errors: ErrInvalid.
func (r *Replica) SetLiving(living []ReplicaID, lost func(ReplicaID) bool) error {
	if len(living) == 0 || len(living) > 2*VotersMax {
		return fmt.Errorf("%w: %d living replicas", ErrInvalid, len(living))
	}
	for part := range slices.Chunk(living, VotersMax) {
		if err := checkVoters(part); err != nil {
			return err
		}
	}
	first := slices.Clone(living[:min(len(living), VotersMax)])
	if slices.Contains(living[len(first):], r.id) {
		first[len(first)-1] = r.id
	}
	slices.Sort(first)
	living = slices.Sorted(slices.Values(living))
	if !r.running() || (r.live != nil && slices.Equal(r.live.living, living)) {
		return nil
	}
	sum := fnv.New32a()
	_, _ = sum.Write(fields.Append(nil, convert[uint64](living)...)) // a hash returns no error
	r.live = &liveReplicas{living: living, first: first, lost: lost, digest: uint64(sum.Sum32()) + 1}
	switch {
	case r.lead != nil:
		r.do(func(*etcd.RawNode) {}) // it steps down after some ticks if its quorum has gone
	case r.leader != 0 && lost(r.leader):
		r.forgetLeader(CauseResigned)
	}
	r.timer.resetDelay()
	r.tellAll(living, kindWake, r.term)
	return nil
}

func (r *Replica) isLost(id ReplicaID) bool { return r.live != nil && r.live.lost(id) }

// stranded reports whether the voters that can still run are not a quorum. An empty replica knows no voters.
func (r *Replica) stranded() bool {
	return r.live != nil && len(r.members.Voters) > 0 && !r.members.quorum(func(id ReplicaID) bool { return !r.live.lost(id) })
}

// mayWin reports whether the replica may campaign, and reaches enough others to win.
func (r *Replica) mayWin() bool {
	if !r.stranded() {
		return r.members.votes(r.id) && r.members.quorum(r.reachable)
	}
	living := r.live.living
	candidate := r.members.votes(r.id) || (slices.Contains(living, r.id) && !r.members.joint())
	unlisted := slices.ContainsFunc(without(r.members.all(), living), func(id ReplicaID) bool { return !r.isLost(id) })
	return candidate && !unlisted && !slices.ContainsFunc(living, func(id ReplicaID) bool { return !r.reachable(id) })
}

// campaign asks for votes. A learner may have the longest log of a stranded group, and so may a replica that the group has just removed.
// The library lets only voters campaign, so it is told of their promotion early. The rescue includes that promotion.
func (r *Replica) campaign() {
	early := r.stranded() && r.mayWin() && !r.members.votes(r.id)
	r.do(func(n *etcd.RawNode) {
		if early {
			n.ApplyConfChange(&pb.ConfChangeV2{Changes: changes(pb.ConfChangeAddNode, []ReplicaID{r.id})})
		}
		_ = n.Campaign()
	})
}

// voters returns the voters of both halves of a joint change.
func (m Members) voters() []ReplicaID { return without(m.all(), m.Learners) }

// firstLost returns a lost voter of a stranded group.
func (r *Replica) firstLost() ReplicaID {
	voters := r.members.voters()
	return voters[slices.IndexFunc(voters, r.isLost)]
}

// askAll turns the library's requests for the votes of the voters into requests to all living replicas.
func (r *Replica) askAll(b body) {
	if b.to != r.firstLost() || !r.mayWin() {
		return
	}
	live := r.live
	live.awaited = b.kind + 1
	live.term = b.term
	live.granted = []ReplicaID{r.id}
	b.extra = live.digest
	b.flag = false
	for _, b.to = range live.living {
		r.transmit(&b)
	}
}

// addCommitToVotes lets each granted vote name the last committed entry at the moment of that decision.
func (r *Replica) addCommitToVotes(answers []*pb.Message) {
	for _, m := range answers {
		if t := m.GetType(); (t == pb.MsgPreVoteResp || t == pb.MsgVoteResp) && !m.GetReject() {
			m.Commit = new(uint64(r.commit))
			m.LogTerm = new(uint64(r.tail.term(r.commit)))
		}
	}
}

// countVote handles the answer to a vote request in a stranded group.
func (r *Replica) countVote(b *body) {
	live := r.live
	if b.flag { // the library would ignore the term of a replica that is no member
		b.from = r.firstLost()
		r.step(b.toLibrary())
		return
	}
	if b.kind != live.awaited || b.term != live.term {
		return
	}
	// The sender has found this log at least as new as its own. So the log can lack a committed entry of the sender only if it diverged
	// from the committed entries before that entry. The sender then has every entry of this log that is worth keeping.
	if own := r.tail.term(b.commit); b.commit > r.tail.last() || (own != 0 && own != b.logTerm) {
		r.lose(fmt.Sprintf("its log contradicts the committed entry %d of %v", b.commit, b.from))
		return
	}
	live.granted = append(without(live.granted, []ReplicaID{b.from}), b.from)
	r.closeVote()
}

// closeVote gives the library all votes at once, when every living replica has voted. The candidate may be the only one.
func (r *Replica) closeVote() {
	live := r.live
	if live == nil || live.awaited == 0 || len(without(live.living, live.granted)) > 0 {
		return
	}
	b := &body{kind: live.awaited, to: r.id, term: live.term}
	live.awaited = 0
	var votes []*pb.Message
	for _, b.from = range r.members.voters() {
		if b.from != r.id && (live.lost(b.from) || slices.Contains(live.granted, b.from)) {
			votes = append(votes, b.toLibrary())
		}
	}
	elected := r.lead == nil && b.kind == kindVoted
	if r.step(votes...) && elected && r.lead != nil {
		rescueTransitions.Enter(&r.lead.rescue, rescueRunning)
	}
}

// rejects reports whether a message must be dropped: it comes from a lost replica, or asks for a vote in a rescue with
// another list. So the replicas that have voted in a rescue take no late entry from a lost leader.
func (r *Replica) rejects(b *body) bool {
	asks := b.kind == kindPreVote || b.kind == kindVote
	return r.isLost(b.from) || (asks && b.extra != 0 && (r.live == nil || b.extra != r.live.digest))
}

// rescuing reports whether the replica leads a stranded group with the votes of all living replicas.
func (r *Replica) rescuing() bool {
	return r.lead != nil && r.lead.rescue == rescueRunning && r.stranded()
}

// mayChangeInRescue reports whether a rescue has applied all entries of earlier leaders, which may change the members.
func (r *Replica) mayChangeInRescue() bool {
	return r.rescuing() && r.tail.term(r.tail.applied) == r.term
}

// rescue lets the lost voters confirm the entries that all living voters have, and requests the new voters.
func (r *Replica) rescue() {
	r.closeVote()
	ls := r.lead
	if ls == nil || ls.rescue != rescueRunning {
		return
	}
	if !r.stranded() {
		rescueTransitions.Enter(&ls.rescue, rescueDone)
		return
	}
	ls.wanted = &Members{Voters: r.live.first}
	stored := r.tail.last()
	r.node.WithProgress(func(id uint64, _ etcd.ProgressType, p tracker.Progress) {
		if id := ReplicaID(id); id == r.id || (r.members.votes(id) && !r.isLost(id)) {
			stored = min(stored, Index(p.Match))
		}
	})
	r.answerForLost(stored)
}

// quorumIsUp reports whether the servers that a leader needs are up. A rescue needs all living voters.
func (r *Replica) quorumIsUp() bool {
	if r.rescuing() {
		return !slices.ContainsFunc(r.members.voters(), func(id ReplicaID) bool { return !r.isLost(id) && !r.reachable(id) })
	}
	return r.members.quorum(r.reachable)
}

func (r *Replica) answerForLost(index Index) {
	var answers []*pb.Message
	for _, f := range r.lead.followers {
		if r.isLost(f.id) && r.members.votes(f.id) && f.match < index {
			answers = append(answers, (&body{kind: kindAppendAnswer, from: f.id, to: r.id, term: r.term, index: index}).toLibrary())
		}
	}
	if len(answers) > 0 {
		r.step(answers...)
	}
}
