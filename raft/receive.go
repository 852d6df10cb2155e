package raft

import (
	"fmt"
	"slices"

	etcd "go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Receive handles a message from Unpack. m.Body is borrowed. A message for a group that has no shard goes to any
// shard, which tells the sender so. Errors: ErrMalformed; the caller should then close the link.
func (s *Shard) Receive(m Message) error {
	if !s.admits(m) {
		s.stats.Dropped++
		return nil
	}
	var b body
	if err := b.decode(m, s.options.Identity.Server); err != nil {
		return err
	}
	if b.kind == kindOffer {
		return fmt.Errorf("%w: an offer without its snapshot for group %d", ErrMalformed, m.Group)
	}
	switch r := s.replicas[m.Group]; {
	case r != nil && r.id == b.to && r.running():
		r.receive(&b)
	case b.kind == kindAppend || b.kind == kindBeat || b.kind == kindLeading || b.kind == kindFollowing || (b.kind == kindVote && b.flag):
		s.send(m.Group, &body{kind: kindAbsent, from: b.to, to: b.from})
	}
	return nil
}

// admits reports whether a message comes from the run of a server that Liveness has accepted.
func (s *Shard) admits(m Message) bool {
	p := s.peers[m.From]
	return p != nil && p.run == m.Run
}

func (r *Replica) receive(b *body) {
	if r.rejects(b) {
		r.shard.stats.Dropped++
		return
	}
	if b.kind > kindOffer {
		r.receiveControl(b)
		return
	}
	if r.diverges(b) {
		return
	}
	switch b.kind {
	case kindAppend:
		r.raiseGoal(b.term, b.commit)
	case kindBeat:
		r.raiseGoal(b.term, b.index)
	}
	if !r.accepts(b) {
		r.shard.stats.Dropped++
		return
	}
	switch b.kind {
	case kindAppend:
		r.timer.takeOver = r.timer.takeOver && len(b.entries) == 0
		r.floor = Index(b.extra)
	case kindBeat:
		r.timer.takeOver = r.timer.takeOver && !b.flag
		// The leader sends only a commit index that this replica has confirmed.
		if own := r.tail.term(b.commit); b.commit > r.tail.last() || (own != 0 && b.logTerm != 0 && own != b.logTerm) {
			r.lose(fmt.Sprintf("its log lacks the committed entry %d, which it has confirmed to %v", b.commit, b.from))
			return
		}
	case kindAppendAnswer, kindBeatAnswer:
		if f := r.lead.follower(b.from); f != nil && b.term == r.term {
			f.absent = false
			f.unanswered = 0
			f.commit = max(f.commit, b.commit)
			if b.kind == kindBeatAnswer {
				f.reads = max(f.reads, b.extra)
			}
			f.full = b.kind == kindBeatAnswer && b.flag
			f.backlogged = f.full && b.index == 1
		}
	case kindPreVote, kindVote:
		if b.kind == kindPreVote && r.succession.blocksPreVote() {
			return
		}
		r.askedForVote(b)
	case kindPreVoted, kindVoted:
		r.shard.underWay.heardAt = r.shard.now
		if r.stranded() {
			r.countVote(b)
			return
		}
		if b.kind == kindVoted && b.flag && b.term == r.term {
			r.succession.hearRefusal(b.from)
		}
	case kindTakeOver:
		r.timer.takeOver = r.timer.takeOver || (b.term == r.term && b.from == r.leader && !r.succession.declines)
		r.touch()
		return
	}
	s := r.shard
	term := r.term
	s.repairing = b.kind == kindBeatAnswer
	s.unanswered = b.kind == kindAppend && b.flag && b.term == term
	if b.passTo(r) && b.kind == kindVote && b.flag {
		if r.term > term {
			r.cause = CauseTransfer
		}
		r.succession.hearVoteRequest(b)
	}
	s.repairing, s.unanswered = false, false
}

// passTo gives a message to the library, with copies of the entries that the library may take. The answer points into the message, and
// waits for the next fsync. So the message releases its entries; otherwise a slow disk would keep every retransmission in memory.
func (b *body) passTo(r *Replica) (running bool) {
	if b.index > r.tail.last() { // the library rejects an append behind a gap
		b.entries = nil
	}
	for _, e := range b.entries {
		e.Data = r.shard.buffers.clone(e.Data)
	}
	m := b.toLibrary()
	running = r.step(m)
	m.Entries = nil
	return running
}

// heard holds the commit indexes that leaders have named. The entries may not have arrived.
type heard struct {
	term   Term // of the newest of these leaders
	commit Index
	older  Index // of the leaders before it
}

// raiseGoal notes a commit index of a leader, even if the replica cannot take the entries.
func (r *Replica) raiseGoal(term Term, commit Index) {
	switch h := &r.heard; {
	case term > h.term:
		*h = heard{term: term, commit: commit, older: r.goal()}
	case term == h.term && commit > h.commit:
		h.commit = commit
	default:
		return
	}
	r.touch()
}

// goal returns the newest entry that is known to be committed. A leader's reported commit index expires with the first
// applied entry of a later term: the entries that it has committed are before that one, or a rescue has lost them.
func (r *Replica) goal() Index {
	switch h, applied := &r.heard, r.tail.term(r.tail.applied); {
	case applied > h.term:
		return 0
	case applied == h.term:
		return h.commit
	default:
		return max(h.commit, h.older)
	}
}

// accepts reports whether the replica has room for a message, and whether the message is plausible.
func (r *Replica) accepts(b *body) bool {
	switch {
	case r.applyState == installing || len(r.held) >= heldMax:
		return false
	case b.kind == kindAppendAnswer && r.lead != nil && b.term == r.term:
		return b.index <= r.tail.last()
	case b.kind != kindAppend:
		return true
	}
	if r.shard.refuses(r) && b.hasData() {
		return false // the leader sends the entries again when an answer to its beats shows room
	}
	return r.trimForDisk(b)
}

// refuses reports whether a follower has no room for entries with data.
func (s *Shard) refuses(r *Replica) bool { return s.full || s.backlogged(r) }

// backlogged reports whether a follower must apply entries before it takes more. Entries that wait for their commit never
// block more entries, because the commit may need these. A shard has room for the entries of its own leaders and of two peers.
func (s *Shard) backlogged(r *Replica) bool {
	most := 2 * s.options.GroupBytes
	if s.usage.open-s.usage.leaderless >= 3*s.options.ShardBytes {
		most = min(most, s.options.ShardBytes/len(s.list))
	}
	return r.tail.applied < r.commit && r.tail.own.open >= most
}

func (b *body) hasData() bool {
	return slices.ContainsFunc(b.entries, func(e *pb.Entry) bool { return len(e.Data) > 0 })
}

// peerDown handles a server that is unreachable, stuck or restarted.
func (r *Replica) peerDown(server ServerID, cause Cause) {
	switch {
	case !r.running():
	case r.lead != nil:
		for _, f := range r.lead.followers {
			if f.id.Server() == server {
				r.unreachable(f.id)
			}
		}
	case r.leader.Server() == server:
		r.forgetLeader(cause)
	case r.leader == 0:
		r.touch() // a campaign may be pointless now
	}
}

// unreachable makes the leader stop sending entries to a member until the member answers.
func (r *Replica) unreachable(id ReplicaID) {
	r.do(func(n *etcd.RawNode) { n.ReportUnreachable(uint64(id)) })
}

// peerUp handles a server that has become reachable.
func (r *Replica) peerUp(server ServerID) {
	if !r.running() || (r.leader != 0 && r.lead == nil) {
		return
	}
	if r.stranded() {
		r.timer.resetDelay()
	}
	for _, id := range r.members.all() {
		switch {
		case id.Server() != server:
		case r.lead != nil:
			r.wake(id)
		default:
			r.tell(id, kindWake, r.term)
			r.timer.resetDelay()
		}
	}
}
