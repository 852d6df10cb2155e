package host

import (
	"encoding/binary"
	"maps"
	"time"

	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/leader"
	"peregrine/jetstream/internal/timers"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// A leader that fails leaves its readers waiting. The next leader makes up for that:
//
//	lost with the leader                  the next leader
//	pull requests                         answers its copies of them, see pull_copies.go
//	deliveries that awaited their commit  repeats the deliveries of the entries that it has to commit itself
//	deliveries on a route                 repeats the last deliveries when later ones are acknowledged first
//	acknowledgements                      repeats the last deliveries of a consumer that stays at its MaxAckPending

// succession is what a member knows of the leaders before it.
type succession struct {
	known  raft.ReplicaID // the present leader, as of the last call of watchLeader
	former raft.ReplicaID // the last leader before that; 0: none since the member was opened
	lostAt int64          // the last sign of life of former, in Unix nanoseconds

	failover *leader.Failover // from an election until the leader has started; may be nil
	review   func()           // runs as a task when reviewTimer fires; may be nil
	pulls    pullCopies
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

func (m *member) initSuccession() {
	m.pulls.timer, m.listTimer, m.reviewTimer = timers.New(copyTimer{m}), timers.New(listTimer{m}), timers.New(reviewTimer{m})
}

func (m *member) endSuccession() {
	for _, t := range []*timers.Timer{&m.pulls.timer, &m.listTimer, &m.reviewTimer} {
		m.shard.timers.Disarm(t)
	}
	m.dropCopies()
}

// watchLeader follows a change of raft's status.
func (m *member) watchLeader() {
	r := m.group.Raft()
	if r == nil {
		return
	}
	was, is, now := m.known, r.Leader(), m.shard.config.Env.Now()
	if is == was {
		m.listPulls() // the members may have changed
		return
	}
	if m.known, m.failover, m.review = is, nil, nil; was != 0 {
		m.former, m.lostAt = was, now
		if peer, ok := m.cluster.config.Peer(was.Server()); ok && peer.Connected && !peer.Up {
			m.lostAt -= int64(peer.Silent)
		}
	}
	switch {
	case is == 0:
		return
	case is == m.self.Replica:
		m.noteSent(r.Status())
	case m.former != 0 && was == 0 && now-m.lostAt > isolationTime:
		// The leader has not seen the requests that the clients of this server have sent meanwhile.
		m.markMissed()
		m.reviewLater(func() { m.answerMissed(m.lostAt - expirySlack) })
	}
	if m.hasCopies() {
		m.watchCopies()
	}
}

// noteSent runs when the member has won an election. A delivery leaves after the commit of its entry, and the leader sends the commit
// index at the same time. So the deliveries in the entries after the known commit index have probably not left.
func (m *member) noteSent(status raft.Status) {
	if m.former == 0 || m.former == m.self.Replica || status.Cause == raft.CauseTransfer {
		return
	}
	m.failover = new(leader.Failover)
	const ownEntries = 1 // raft begins a term with an empty entry
	if status.Applied < status.Commit || status.Last <= status.Commit+ownEntries || !m.group.Committed() {
		return
	}
	m.failover.Sent = map[engine.ID]store.Position{}
	m.stream.asset.Consumers(func(c *engine.ConsumerAsset) { m.failover.Sent[c.ID()] = c.State.Delivered() })
}

// succeed runs as a task when the leader of a group has started, before standby.takeOver.
func (m *member) succeed() {
	failover, status := m.failover, m.group.Raft().Status()
	m.failover = nil
	m.readPulls()
	m.askForAnswers()
	var held map[string]bool
	if s := m.standby; s != nil {
		held = s.pulls
		if s.handed() && s.unready != nil {
			answered := maps.Clone(held)
			m.reviewLater(func() { m.reviewHandOver(s.from, status.Commit, answered, handOverReviews) })
			return
		}
	}
	if m.answerCopies(m.lostAt-expirySlack, held); failover != nil && failover.Unsettled() {
		m.reviewLater(func() { failover.RepeatLost(m.lostAt) })
	}
}

// noteNoCopies is a note of a leader like those in handover.go: follower u64 | term u64. That follower answers its copies.
const noteNoCopies = 16

// askForAnswers is for a leader that has not followed its predecessor, as after a quick restart. It lacks copies.
func (m *member) askForAnswers() {
	if m.former != 0 && m.former != m.self.Replica || !m.stream.leader.HasConsumers() {
		return
	}
	var best raft.FollowerStatus
	for _, f := range m.group.Raft().Status().Followers {
		if f.Reachable && f.Match > best.Match {
			best = f
		}
	}
	if le := binary.LittleEndian; best.Replica != 0 {
		m.group.Tell(le.AppendUint64(le.AppendUint64([]byte{noteNoCopies}, uint64(best.Replica)), uint64(m.term)))
	}
}

// answerForLeader handles a noteNoCopies.
func (m *member) answerForLeader(follower raft.ReplicaID, term raft.Term) {
	if follower != m.self.Replica || term != m.group.Raft().Status().Term {
		return
	}
	m.stream.Do(func() {
		if m.follows() {
			m.answerCopies(m.lostAt-expirySlack, nil)
		}
	})
}

// handOverReviews bounds the wait for a former leader that is up but slow, in units of reviewDelay.
const handOverReviews = 5

// reviewHandOver ends the copies after a hand-over. The former leader has answered the requests itself if it has an entry
// of this leader. Otherwise it may have failed in the last moment, and the clients that have not asked again get a status.
func (m *member) reviewHandOver(from raft.ReplicaID, own raft.Index, answered map[string]bool, reviews int) {
	for _, f := range m.group.Raft().Status().Followers {
		if f.Replica != from || f.Match >= own {
			continue
		}
		if f.Reachable && reviews > 1 {
			m.reviewLater(func() { m.reviewHandOver(from, own, answered, reviews-1) })
			return
		}
		for _, p := range m.stream.leader.WaitingPulls() {
			answered[string(p.Reply)] = true
		}
		m.answerCopies(m.lostAt-expirySlack, answered)
	}
	m.dropCopies()
}

// reviewLater runs f as a task after reviewDelay, unless the leader or the member's role changes before.
func (m *member) reviewLater(f func()) {
	role := m.stream.out
	m.review = func() {
		if m.stream.out == role && !m.closed && m.err == nil {
			f()
		}
	}
	m.shard.timers.Disarm(&m.reviewTimer)
	m.shard.armIn(&m.reviewTimer, reviewDelay)
}

// reviewTimer is a member as the owner of the timer of its succession.
type reviewTimer struct{ *member }

// Title implements timers.Owner.
func (m reviewTimer) Title() string { return m.title() }

// Fire implements timers.Owner.
func (m reviewTimer) Fire() (more bool) {
	if f := m.review; f != nil {
		m.review = nil
		m.stream.Do(f)
	}
	return false
}
