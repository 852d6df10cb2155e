package host

import (
	"errors"
	"sync/atomic"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/internal/health"
	"peregrine/jetstream/internal/output"
	"peregrine/jetstream/internal/replica"
	"peregrine/jetstream/internal/timers"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// groupState is the part of a member that only a group needs.
type groupState struct {
	lane   *output.Lane // of the present role; each role has its own, and closes it at its end
	log    *groupLog    // of the present leadership; nil for a follower
	busyAt int64        // since then the group takes no work; 0: it does
	timer  timers.Timer // for the next look at busyAt
	getState

	ledger        *ledger     // see tickets.go
	handing       *handing    // may be nil
	standby       *standby    // may be nil
	repairing     *repair     // may be nil
	damagedStarts int         // leaderships in a row that damage has kept from starting
	unflushed     int         // hand-overs that have ended, and whose messages may still arrive
	chosen        atomic.Bool // an operator has made this member the leader; the controller reads it
}

const (
	// busyPatience is the time for which a full group lets its clients wait. Then it refuses their
	// messages, so that it does not hold a route and the other streams behind it.
	busyPatience = 500 * time.Millisecond
	// changePatience replaces it while the members change, because each step stops the group for a round trip to the new
	// servers. It is shorter than the 5 s that stock clients wait.
	changePatience = 4 * time.Second
)

// patience returns the time for which the clients of a busy group wait. A full backlog holds routes, so it never waits long.
func (m *member) patience() int64 {
	if m.changing() && m.stream.Backlog() < BacklogMax {
		return int64(changePatience)
	}
	return int64(busyPatience)
}

// groupLog is the log of one leadership. It implements output.SharedLog.
type groupLog struct {
	shard     *Shard
	group     *engine.Group
	confirmed output.Round
	turn      uint64      // the last turn in which the stream has worked
	turnMark  engine.Mark // at the beginning of that turn
	// unsaved has the mark before each change of a consumer in memory whose catalog entry is not safe, oldest first.
	unsaved []engine.Mark
}

func (l *groupLog) Mark() output.Mark       { return output.Mark(l.group.Mark()) }
func (l *groupLog) Confirmed() output.Round { return l.confirmed }

func (l *groupLog) Safe() output.Mark {
	if len(l.unsaved) > 0 && l.shard.engine.Err() == nil {
		return output.Mark(min(l.group.Safe(), l.unsaved[0]))
	}
	return output.Mark(l.group.Safe())
}

// Confirm implements output.SharedLog. The commit of an entry of this turn proves that the server has
// still led after it has read the requests.
func (l *groupLog) Confirm() output.Round {
	if l.turn == l.shard.leaders.Turn() && l.group.Mark() > l.turnMark {
		return 0
	}
	round, err := l.group.Raft().Confirm()
	if err != nil {
		return ^output.Round(0) // the leadership has ended, and Follow drops the output
	}
	return output.Round(round)
}

// committedLog is the log of a follower, which holds only committed changes.
type committedLog struct{}

func (committedLog) Mark() output.Mark { return 0 }
func (committedLog) Safe() output.Mark { return 0 }

// groupJournal is the leader.Journal of a group. The engine turns the records into raft entries.
type groupJournal struct {
	*replica.Journal
	group *engine.Group
	log   *groupLog
	lane  *output.Lane

	lastSeq  store.Seq   // at the last call of DeliveryMark
	lastMark output.Mark // covers the record of lastSeq
}

func (j *groupJournal) Lane() *output.Lane    { return j.lane }
func (j *groupJournal) ReadMark() output.Mark { return output.Mark(j.group.Mark()) }

func (j *groupJournal) DefineConsumer(e *replica.ConsumerEntry) (*engine.ConsumerAsset, error) {
	defer j.awaitCatalog(j.group.Mark(), &e.Config)
	return j.Journal.DefineConsumer(e)
}

func (j *groupJournal) RedefineConsumer(c *engine.ConsumerAsset, e *replica.ConsumerEntry) {
	defer j.awaitCatalog(j.group.Mark(), &e.Config)
	j.Journal.RedefineConsumer(c, e)
}

// awaitCatalog holds the output after a mark until the local log has the catalog entry of a durable consumer. Only that
// entry brings the consumer of a stream in memory back after a restart of all servers.
func (j *groupJournal) awaitCatalog(before engine.Mark, cfg *api.ConsumerConfig) {
	l := j.log
	if !j.group.InMemory() || cfg.Durable == "" || cfg.Direct || l.shard.engine.Err() != nil {
		return
	}
	l.unsaved = append(l.unsaved, before)
	l.shard.AfterSafe(func() {
		l.unsaved = l.unsaved[1:]
		j.lane.Release()
	})
}

// DeliveryMark makes a delivery wait for its own record, so that the next leader knows its count. A lazy
// delivery waits only for the newest message. After a change of the leader its consumer may step back.
func (j *groupJournal) DeliveryMark(lazy bool) output.Mark {
	if !lazy {
		return output.WholeTurn
	}
	if _, last := j.Messages().Bounds(); last != j.lastSeq {
		j.lastSeq, j.lastMark = last, j.ReadMark()
	}
	return j.lastMark
}

// readMark returns the mark for the answer to a direct get.
func (m *member) readMark() output.Mark {
	if m.log == nil {
		return 0
	}
	return m.log.Mark()
}

func (m *member) title() string {
	return health.Name{Account: m.wanted.Account, Stream: m.stream.handle.Name}.Title()
}

// groupOpened makes the member the application of its group.
func (m *member) groupOpened(g *engine.Group, err error) {
	switch {
	case m.closed:
	case err != nil:
		m.failCreation(err)
	case g.Err() != nil:
		m.stopped(g.Stream().ID(), g.Err())
	default:
		m.group, m.data.office = g, &m.office
		m.stream.attach(g.Stream())
		m.resetLedger()
		m.tellLiving()
		m.becomeFollower()
		g.SetApp(m)
	}
}

// leaveGroup ends the member's part as the application of its group.
func (m *member) leaveGroup(deleted bool) {
	st := m.stream
	if m.leave(); st.led() && deleted {
		m.lane.Close()
		st.leader.DeleteThrough(new(m.shard.output.Queue(nil)))
		st.unlist()
	}
	m.demote()
	m.offerWitness(false)
	m.data.leaveUnserved(m.cluster)
}

// setRole gives the stream a new queue, and drops the output of the last role.
func (m *member) setRole(log output.Log) {
	if m.lane != nil {
		m.lane.Close()
	}
	m.lane, m.current, m.busyAt = m.shard.output.NewLane(log), false, 0
	m.stream.out = new(m.shard.output.Queue(m.lane))
	m.shard.engine.Ring() // for the backlog
}

// Lead implements engine.GroupApp.
func (m *member) Lead(term raft.Term) {
	st := m.stream
	m.begin(term)
	if s := m.standby; s != nil {
		m.shard.timers.Disarm(&s.expiry)
	}
	m.log = &groupLog{shard: m.shard, group: m.group}
	if m.steered, m.settled, m.salvagedTo, m.gathering = nil, nil, 0, nil; m.growing {
		m.leadOn()
		return
	}
	m.setRole(m.log)
	m.setVoters()
	m.shard.config.Env.Log.Noticef("JetStream cluster new stream leader for '%s > %s' (term %d, %s)", m.wanted.Account, st.handle.Name, term, m.group.Raft().Status().Cause)
	role := st.out
	st.Do(func() { m.promoteWhenSound(role, m.shard.leaders.Now()) })
}

// Follow implements engine.GroupApp.
func (m *member) Follow() {
	if !m.leave() {
		return
	}
	st, log := m.stream, m.shard.config.Env.Log
	if cause := m.group.Raft().Status().Cause; cause != raft.CauseNoQuorum {
		log.Noticef("JetStream cluster %s is no longer led here (%s)", m.title(), cause)
	} else if log.Warnf("JetStream cluster stream '%s > %s' has NO quorum, stalled", m.wanted.Account, st.handle.Name); st.Leads() {
		st.leader.AdviseQuorumLost()
	}
	m.demote()
	m.report(assignment.ReplicaEvents.Follows)
}

// demote drops the held output and ends the leader, if there is one.
func (m *member) demote() {
	st := m.stream
	m.noteLed()
	m.lane.Close()
	st.endPause() // its changes are not proposed any more, so the group reloads
	if st.led() {
		st.leader.Demote(new(m.shard.output.Queue(nil)))
		st.unlist()
	}
	m.becomeFollower()
	m.endLeadership()
	m.endOverlap()
}

// becomeFollower prepares the stream for answering direct gets from its present store.
func (m *member) becomeFollower() {
	st := m.stream
	m.log = nil
	m.setRole(committedLog{})
	if m.closed {
		return
	}
	st.finder = &followerFinder{messages: st.asset.Messages}
	st.allowPauses()
	m.readEntry()
	m.measure()
	m.Changed()
}

// readEntry takes the configuration of a follower from its store.
func (m *member) readEntry() {
	if entry, _, err := replica.ReadStream(m.stream.asset.Meta()); err == nil && entry.Revision > 0 {
		m.stream.handle.SetConfig(&entry.Config)
		m.stream.meter.Recount()
	}
	m.offerWitness(m.stream.linearizable())
	m.resubscribe()
}

// measure counts a follower's messages toward the usage of its account.
func (m *member) measure() {
	st := m.stream
	if _, bytes := st.asset.Messages.Held(); bytes != st.meter.Used() && st.inMemory {
		st.meter.Set(bytes, st.asset.Messages.Resident())
	} else if bytes != st.meter.Used() {
		st.meter.Set(bytes, 0)
	}
}

// Release implements engine.GroupApp.
func (m *member) Release(_ engine.Mark, confirmed raft.Round) {
	if m.log == nil {
		return
	}
	m.log.confirmed = output.Round(confirmed)
	if m.lane.Release(); m.busyAt != 0 {
		m.shard.engine.Ring()
	}
}

// Awaited lets the engine delay entries that no output waits for.
func (m *member) Awaited() engine.Mark {
	if m.log == nil {
		return 0
	}
	return engine.Mark(m.lane.Needed())
}

// Proceed implements engine.GroupApp.
func (m *member) Proceed() { m.shard.engine.Ring() }

// Applied implements engine.GroupApp.
func (m *member) Applied(c engine.Change) {
	for _, note := range c.Told {
		m.hear(note)
		m.hearTicket(note)
	}
	if m.measure(); c.Meta {
		m.data.dropDefinitions() // another server has founded the group
		m.readEntry()
		m.Changed()
	} else if len(m.held) > 0 {
		m.watchGets()
	}
}

// Replaced implements engine.GroupApp.
func (m *member) Replaced() {
	m.resetLedger()
	m.abortGrowth()
	m.becomeFollower()
	m.endOverlap()
}

// Changed implements engine.GroupApp.
func (m *member) Changed() {
	m.watchLeader()
	m.data.reviewFormer(m.group)
	m.reviewStandby()
	m.reviewDamage()
	m.watchGets()
	if m.changing() {
		m.passOnIfLeaving()
		m.stream.Do(m.reportSettled)
	}
}

// Stopped implements engine.GroupApp.
func (m *member) Stopped(err error) {
	m.current = false
	m.stopped(m.stream.asset.ID(), err)
	m.abortGrowth()
	m.endOverlap()
	m.resubscribe()
}

func (m *member) stopped(id engine.ID, err error) {
	if m.wanted.Config.Storage != api.StorageMemory || !errors.Is(err, raft.ErrLostState) { // each restart loses memory
		m.shard.config.Health.Stopped(id, err)
	}
	m.fail(err, api.ErrStreamOfflineReason.With(err.Error()))
}

// follows reports whether the member is a working follower.
func (m *member) follows() bool {
	return m.group != nil && m.log == nil && m.err == nil && !m.closed && !m.growing
}

// replaying reports whether the engine has paused the store of a follower in the middle of a long entry.
func (m *member) replaying() bool {
	return m.follows() && m.stream.asset.Messages.Paused() && !m.stream.Paused()
}

// admit reports whether a task may begin. A leader must be allowed to propose, and its held output must be
// within its limit. A follower waits for the end of a long entry.
func (m *member) admit() bool {
	l := m.log
	if m.growing {
		return false
	}
	if l == nil {
		replaying := m.replaying()
		if replaying {
			m.shard.timers.Arm(&m.timer, m.shard.leaders.Now()+int64(time.Millisecond), m.shard.leaders.Now())
		}
		return !replaying
	}
	if m.group.MayWrite() != nil || m.lane.Held() > m.shard.config.Budget.Output()/2 {
		if m.busyAt == 0 {
			m.busyAt = m.shard.leaders.Now()
		}
		m.shard.timers.Arm(&m.timer, m.busyAt+m.patience(), m.shard.leaders.Now())
		return false
	}
	if turn := m.shard.leaders.Turn(); l.turn != turn {
		l.turn, l.turnMark = turn, m.group.Mark()
	}
	m.busyAt = 0
	return true
}

// memberTimer is a member as the owner of its timer.
type memberTimer struct{ *member }

// Title implements timers.Owner.
func (m memberTimer) Title() string { return m.title() }

// Fire implements timers.Owner.
func (m memberTimer) Fire() (more bool) {
	now := m.shard.leaders.Now()
	m.passOnIfLeaving()
	switch {
	case m.obstacle != nil:
		m.retryGrowth()
	case m.busyAt != 0 && m.handing != nil: // the successor has these messages, too, and would store a refused one
		m.busyAt = now - int64(busyPatience-currentRetry)
	case m.busyAt != 0 && now >= m.busyAt+m.patience():
		m.busyAt = now - m.patience() + int64(currentRetry) // later messages wait only a moment
		m.stream.refuseBacklog()
	}
	return false
}
