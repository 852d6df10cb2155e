package failover

import (
	"encoding/binary"
	"maps"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/shard/leader"
	"peregrine/jetstream/internal/transport/fabric"
	"peregrine/jetstream/internal/transport/notes"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// Replica is the local replica of the stream.
type Replica interface {
	Self() raft.ReplicaID
	// Term returns the term in which the replica leads, or 0.
	Term() raft.Term
	Follows() bool
	Failed() bool
	Closed() bool
}

// Shared is common to the successors of one shard.
type Shared struct {
	Peer func(peers.ServerID) (fabric.PeerStatus, bool)
	// Cut reports whether this server is one end of a partial partition. It may be nil.
	Cut func() bool
	// CopyBytes is the size of the copies of pull requests on this shard.
	CopyBytes *memory.Counter
}

// Successor has what a replica needs to know when it follows another one as the leader.
type Successor struct {
	shared  *Shared
	shard   *host.Shard
	stream  *host.Stream
	replica Replica
	group   group // nil until SetGroup

	known  raft.ReplicaID // the present leader, as of the last call of WatchLeader
	former raft.ReplicaID // the last leader before that; 0: none since the replica was opened
	lostAt int64          // the last sign of life of former, in Unix nanoseconds

	failover *leader.Failover // from an election until the leader has started; may be nil
	review   func()           // runs as a task when reviewTimer fires; may be nil
	pulls    pullCopies
	transfer pullTransfer
	pullLister
	reviewTimer timers.Timer
}

const (
	// reviewDelay is the time that clients and the former leader get to answer a new leader.
	reviewDelay = 400 * time.Millisecond
	// expirySlack covers the difference between the expiry of a request and that of its copy.
	expirySlack = int64(time.Second)
	// isolationTime is longer than an election. A follower that knows no leader for so long was probably cut off.
	isolationTime = int64(2 * time.Second)
)

// New returns the Successor of a replica that has no group yet.
func New(shared *Shared, st *host.Stream, r Replica) *Successor {
	s := &Successor{shared: shared, shard: st.Shard(), stream: st, replica: r}
	s.pulls.timer = timers.New(copyTimer{s})
	s.listTimer = timers.New(listTimer{s})
	s.reviewTimer = timers.New(reviewTimer{s})
	s.pulls.completeFrom = nanos.Never
	return s
}

// Deliveries returns what an elected replica knows about the deliveries of the failed leader, or nil.
func (s *Successor) Deliveries() *leader.Failover { return s.failover }

// Hear handles a note of the leader, which is borrowed. It ignores the notes of other packages.
func (s *Successor) Hear(note []byte) {
	le := binary.LittleEndian
	switch kind, body := notes.Cut(note); kind {
	case notes.NoCopies:
		s.answerForLeader(raft.ReplicaID(le.Uint64(body)), raft.Term(le.Uint64(body[8:])))
	case notes.PullEnded:
		s.hearEnd(body)
	case notes.MarkPulls:
		s.hearMark(readMark(body), raft.ReplicaID(le.Uint64(body[16:])))
	case notes.PullsListed:
		s.dropMarked(readMark(body))
	}
}

// Close stops the timers and forgets the copies.
func (s *Successor) Close() {
	for _, t := range []*timers.Timer{&s.pulls.timer, &s.listTimer, &s.reviewTimer} {
		s.shard.Disarm(t)
	}
	s.endTransfer()
	s.dropCopies()
}

// WatchLeader follows a change of raft's status.
func (s *Successor) WatchLeader() {
	r := s.group.Raft()
	if r == nil {
		return
	}
	was, is, now := s.known, r.Leader(), s.shard.Env().Now()
	if is == was {
		s.ListPulls() // the replicas may have changed
		return
	}
	s.known = is
	s.failover = nil
	s.review = nil
	s.endTransfer()
	if is != 0 || was == s.replica.Self() {
		s.distrustEnds(now)
	}
	if was != 0 {
		s.former = was
		s.lostAt = now
		if peer, ok := s.shared.Peer(was.Server()); ok && peer.Connected && !peer.Up {
			s.lostAt -= int64(peer.Silent)
		}
	}
	switch {
	case is == 0:
		return
	case is == s.replica.Self():
		s.noteSent(r.Status())
	case s.former != 0 && was == 0 && now-s.lostAt > isolationTime:
		// The leader has not seen the requests that the clients of this server have sent meanwhile.
		s.markMissed()
		s.reviewLater(func() { s.answerMissed(s.lostAt - expirySlack) })
	}
	if s.hasCopies() {
		s.watchCopies()
	}
}

// noteSent runs when the replica has won an election. A delivery leaves after the commit of its entry, and the leader sends the commit
// index at the same time. So the deliveries in the entries after the known commit index have probably not left.
func (s *Successor) noteSent(status raft.Status) {
	if s.former == 0 || s.former == s.replica.Self() || status.Cause == raft.CauseTransfer {
		return
	}
	s.failover = new(leader.Failover)
	const ownEntries = 1 // raft begins a term with an empty entry
	if status.Applied < status.Commit || status.Last <= status.Commit+ownEntries || !s.group.Committed() {
		return
	}
	s.failover.Sent = map[engine.ID]store.Position{}
	s.stream.Asset().Consumers(func(c *engine.ConsumerAsset) { s.failover.Sent[c.ID()] = c.State.Delivered() })
}

// Succeed runs as a task when the leader of a group has started, before it takes the messages of a hand-over.
// The arguments are the results of overlap.Handover.Inherited.
func (s *Successor) Succeed(held map[string]bool, from raft.ReplicaID, handedOver bool) {
	failover, status := s.failover, s.group.Raft().Status()
	s.failover = nil
	s.readPulls()
	s.askForAnswers()
	if handedOver {
		answered := maps.Clone(held)
		s.reviewLater(func() { s.reviewHandOver(from, status.Commit, answered, handOverReviews) })
		return
	}
	s.answerCopies(s.lostAt-expirySlack, held)
	if failover != nil && failover.Unsettled() {
		s.reviewLater(func() { failover.RepeatLost(s.lostAt) })
	}
}

// askForAnswers is for a leader that has not followed its predecessor, as after a quick restart. It lacks copies.
func (s *Successor) askForAnswers() {
	if (s.former != 0 && s.former != s.replica.Self()) || !s.stream.Leader().HasConsumers() {
		return
	}
	var best raft.FollowerStatus
	for _, f := range s.group.Raft().Status().Followers {
		if f.Reachable && f.Match > best.Match {
			best = f
		}
	}
	if best.Replica != 0 {
		le := binary.LittleEndian
		s.group.Tell(le.AppendUint64(le.AppendUint64(notes.NoCopies.Append(nil), uint64(best.Replica)), uint64(s.replica.Term())))
	}
}

// answerForLeader handles a note of the kind notes.NoCopies.
func (s *Successor) answerForLeader(follower raft.ReplicaID, term raft.Term) {
	if follower != s.replica.Self() || term != s.group.Raft().Status().Term {
		return
	}
	s.stream.Do(func() {
		if s.replica.Follows() {
			s.answerCopies(s.lostAt-expirySlack, nil)
		}
	})
}

// handOverReviews bounds the wait for a former leader that is up but slow, in units of reviewDelay.
const handOverReviews = 5

// reviewHandOver ends the copies after a hand-over. The former leader has answered the requests itself if it has an entry
// of this leader. Otherwise it may have failed in the last moment, and the clients that have not asked again get a status.
func (s *Successor) reviewHandOver(from raft.ReplicaID, own raft.Index, answered map[string]bool, reviews int) {
	for _, f := range s.group.Raft().Status().Followers {
		if f.Replica != from || f.Match >= own {
			continue
		}
		if f.Reachable && reviews > 1 {
			s.reviewLater(func() { s.reviewHandOver(from, own, answered, reviews-1) })
			return
		}
		for _, p := range s.stream.Leader().WaitingPulls() {
			answered[string(p.Reply)] = true
		}
		s.answerCopies(s.lostAt-expirySlack, answered)
	}
	s.dropCopies()
}

// reviewLater runs f as a task after reviewDelay, unless the leader or the replica's role changes before.
func (s *Successor) reviewLater(f func()) {
	epoch := s.stream.Epoch()
	s.review = func() {
		if s.stream.Epoch() == epoch && !s.replica.Closed() && !s.replica.Failed() {
			f()
		}
	}
	s.shard.Disarm(&s.reviewTimer)
	s.shard.ArmIn(&s.reviewTimer, reviewDelay)
}

// reviewTimer is a Successor as the owner of the timer of its reviews.
type reviewTimer struct{ *Successor }

// Title implements timers.Owner.
func (s reviewTimer) Title() string { return s.stream.Title() }

// Fire implements timers.Owner.
func (s reviewTimer) Fire() (more bool) {
	if f := s.review; f != nil {
		s.review = nil
		s.stream.Do(f)
	}
	return false
}
