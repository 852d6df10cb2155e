package raft

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/tracker"
)

// A leaderState is the state of one leadership.
type leaderState struct {
	skipped int  // ticks since the last one, see tickDue
	ticking bool // the library handles a tick now
	unread  unread

	followers []follower // all other members
	trimmed   Index      // the last entry that had left memory at the election

	released Index // the values of the last Machine.Release
	reported Round

	asked, confirmed Round
	askedAllAt       time.Duration // the last round that went to all followers
	fastestOnly      bool          // the library begins a round for the fastest quorum now
	question         question      // the leader's own

	tickCommit  Index // the commit index at the last tick
	olderCommit Index // the same at the tick before
	alone       int   // ticks since the servers of a quorum were up
	stalled     int   // ticks since the commit index has moved

	transfer  transferState
	successor ReplicaID // the target of the transfer
	waited    int       // ticks in the current state of the transfer
	readsSent uint64    // the highest count of reads in a beat that has withdrawn no transfer
	rest      int       // ticks until a joint change tries another transfer

	wanted     *Members // or nil
	byMajority bool     // the change does not wait for new replicas whose servers are down
	change     Index    // the last membership change that this leader has proposed
	barrier    Index    // an entry that was proposed after the last change was applied, or 0
	settled    bool

	rescue rescueState
}

// follower is the leader's view of another member.
type follower struct {
	id            ReplicaID
	match         Index             // a copy from the library
	state         tracker.StateType // a copy from the library
	commit        Index             // the commit index that it has reported; 0 makes the leader ask
	told          Index             // the commit index in the last append to it
	tickMatch     Index             // match at the last tick
	reads         uint64            // the highest count of reads in its answers to beats
	absent        bool              // its server does not run it
	unanswered    int               // ticks since its last answer, while it lags
	beatDue       bool              // the current tick sends it a beat
	full          bool              // its last answer has said that it has no room for entries
	backlogged    bool              // it has also said that it must apply some first
	wantsSnapshot bool              // Machine.SendSnapshot is due
	getsSnapshot  bool              // Machine.SendSnapshot was called, and SnapshotSent was not
	catchUp       catchUp
	question      question
}

func (r *Replica) becomeLeader() {
	r.lead = &leaderState{asked: r.round, confirmed: r.round, reported: r.round, tickCommit: r.commit, trimmed: r.tail.base.index}
	r.roundOpen = false
	r.listFollowers()
}

// listFollowers makes the followers match the members.
func (r *Replica) listFollowers() {
	ids := r.members.all()
	list := make([]follower, 0, len(ids))
	for _, id := range ids {
		if f := r.lead.follower(id); f != nil {
			list = append(list, *f)
		} else if id != r.id {
			list = append(list, follower{id: id})
		}
	}
	r.lead.followers = list
}

// follower returns a member, or nil. ls may be nil.
func (ls *leaderState) follower(id ReplicaID) *follower {
	if ls != nil {
		for i := range ls.followers {
			if ls.followers[i].id == id {
				return &ls.followers[i]
			}
		}
	}
	return nil
}

// reachable reports whether messages to a member can be answered.
func (r *Replica) reachable(id ReplicaID) bool {
	if f := r.lead.follower(id); (f != nil && f.absent) || r.isLost(id) {
		return false
	}
	return id == r.id || r.shard.peers[id.Server()] != nil
}

// wake keeps a leader busy until a member has answered.
func (r *Replica) wake(id ReplicaID) {
	if f := r.lead.follower(id); f != nil {
		f.commit, f.absent, f.question = 0, false, question{} // a new run of its server counts its questions from the start
		f.unanswered = 0
		r.shard.markBusy(r)
	}
}

func (s *Shard) markBusy(r *Replica) {
	if !r.busy {
		r.busy = true
		s.busy = append(s.busy, r)
	}
}

// tickSlowdown returns the factor by which a shard slows its ticks when that many groups are waiting. Their answers queue behind
// each other, and repeating all requests at the usual pace would take the time that is needed for the answers.
func tickSlowdown(groups int) time.Duration {
	const usual = 512
	return time.Duration(1 + groups/usual)
}

// tick ticks the busy leaders together, so that their heartbeats share frames. After a pause it ticks only once.
func (s *Shard) tick() {
	if s.now < s.tickAt {
		return
	}
	s.tickAt = s.now + s.options.Heartbeat*tickSlowdown(len(s.busy))
	s.busy = slices.DeleteFunc(s.busy, func(r *Replica) bool {
		if r.lead == nil || r.idle() {
			r.busy = false
			if r.lead != nil {
				r.lead.alone = 0
			}
			return true
		}
		if r.tickDue() {
			s.stats.Ticks++
			r.tick()
		}
		return false
	})
}

// idle reports whether a leader has nothing to resend and nothing to wait for.
func (r *Replica) idle() bool {
	ls := r.lead
	last := r.tail.last()
	if r.commit < last || ls.confirmed < r.round || ls.transfer != noTransfer || r.members.joint() || !r.members.quorum(r.reachable) {
		return false
	}
	for i := range ls.followers {
		f := &ls.followers[i]
		if r.reachable(f.id) && f.state != tracker.StateSnapshot && (f.match < last || f.commit < r.commit) {
			return false
		}
	}
	return true
}

// beatsApartMax bounds the ticks between two beats to a follower that does not answer.
const beatsApartMax = 16

// planBeats decides which followers get a beat in this tick, and reports whether there are any. A silent follower probably has
// a backlog, to which each beat would add. So the time between its beats grows.
func (ls *leaderState) planBeats(r *Replica) (some bool) {
	for i := range ls.followers {
		f := &ls.followers[i]
		f.unanswered++
		current := f.state == tracker.StateReplicate && f.match == r.tail.last() && f.commit >= r.commit && ls.confirmed == r.round
		if current || r.omitsBeat(f) {
			f.unanswered = 0
		}
		n := f.unanswered
		f.beatDue = n > 0 && (n == 1 || n == beatsApartMax/4 || n%beatsApartMax == 0) && r.shard.peers[f.id.Server()] != nil
		some = some || f.beatDue
	}
	return some
}

func (r *Replica) tick() {
	ls := r.lead
	ls.stalled++
	if r.commit > ls.tickCommit || r.commit == r.tail.last() {
		ls.stalled = 0
	}
	ls.olderCommit = ls.tickCommit
	ls.tickCommit = r.commit
	ls.rest = max(ls.rest-1, 0)
	for i := range ls.followers {
		r.timeCatchUp(&ls.followers[i])
	}
	ls.asked = ls.confirmed // asks again, because a membership change can leave the library's question open
	// If the servers of a quorum are up but do not answer, they are merely busy. An election would add to their load.
	ls.alone++
	if r.quorumIsUp() {
		ls.alone = 0
	}
	ls.ticking = true
	switch beats := ls.planBeats(r); {
	case ls.alone > electionTicks:
		r.do(forceStepDown)
	case beats:
		r.do(beat)
	default:
		r.touch()
	}
	ls.ticking = false
	if r.lead == nil {
		return
	}
	for i := range ls.followers {
		ls.followers[i].tickMatch = ls.followers[i].match
	}
	ls.watchTransfer(r)
	if ls.snapshotIsStuck(r) {
		r.Reload()
	}
}

// snapshotIsStuck reports whether a snapshot waits for the commit of the leader's state, and that commit will probably not come.
// It may wait for the snapshot's receiver.
func (ls *leaderState) snapshotIsStuck(r *Replica) bool {
	receives := func(f follower) bool { return f.state == tracker.StateSnapshot || f.getsSnapshot }
	if ls.stalled < electionTicks || !r.capturing || r.checkpoint <= r.commit || !slices.ContainsFunc(ls.followers, receives) {
		return false
	}
	return !r.members.quorum(func(id ReplicaID) bool {
		f := ls.follower(id)
		if f == nil { // the leader's own fsync only takes time
			return true
		}
		confirmed := f.match >= r.checkpoint && r.tail.term(f.match) == r.term // an entry of an earlier term commits nothing
		return confirmed || (r.reachable(id) && !f.awaitsTransfer() && ls.stalled < stalledTicksMax)
	})
}

// awaitsTransfer reports whether a follower takes no entries until it has got its snapshot. A late answer to an append ends the
// library's wait for a snapshot, but not the transfer. The receiver then takes entries, but applies none.
func (f *follower) awaitsTransfer() bool {
	return f.state == tracker.StateSnapshot || (f.getsSnapshot && f.backlogged)
}
