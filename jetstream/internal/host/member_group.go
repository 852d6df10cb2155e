package host

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/internal/health"
	"peregrine/jetstream/internal/output"
	"peregrine/jetstream/internal/port"
	"peregrine/jetstream/internal/replica"
	"peregrine/jetstream/internal/timers"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
	"peregrine/raft"
)

// groupState is the part of a member that only a group needs.
type groupState struct {
	lane    *output.Lane // of the present role; each role has its own, and closes it at its end
	log     *groupLog    // of the present leadership; nil for a follower
	current bool         // the follower has caught up, so it answers direct gets
	busyAt  int64        // since then the group takes no work; 0: it does
	timer   timers.Timer // for the next look at current or busyAt

	handing   *handing    // may be nil
	standby   *standby    // may be nil
	unflushed int         // hand-overs that have ended, and whose messages may still arrive
	chosen    atomic.Bool // an operator has made this member the leader; the controller reads it
}

const (
	// busyPatience is the time for which a full group lets its clients wait. Then it refuses their
	// messages, so that it does not hold a route and the other streams behind it.
	busyPatience = 500 * time.Millisecond
	// currentRetry is the time between two looks at a follower that catches up.
	currentRetry = 20 * time.Millisecond
)

// groupLog is the log of one leadership. It implements output.SharedLog.
type groupLog struct {
	shard     *Shard
	group     *engine.Group
	confirmed output.Round
	turn      uint64      // the last turn in which the stream has worked
	turnMark  engine.Mark // at the beginning of that turn
}

func (l *groupLog) Mark() output.Mark       { return output.Mark(l.group.Mark()) }
func (l *groupLog) Safe() output.Mark       { return output.Mark(l.group.Safe()) }
func (l *groupLog) Confirmed() output.Round { return l.confirmed }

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
	lane  *output.Lane

	lastSeq  store.Seq   // at the last call of DeliveryMark
	lastMark output.Mark // covers the record of lastSeq
}

func (j *groupJournal) Lane() *output.Lane    { return j.lane }
func (j *groupJournal) ReadMark() output.Mark { return output.Mark(j.group.Mark()) }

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
	m.data.office = nil
	m.group.SetApp(&unserved{office{cluster: m.cluster, shard: m.shard, group: m.group}})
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
	m.setRole(m.log)
	m.setVoters()
	m.shard.config.Env.Log.Noticef("JetStream cluster new stream leader for '%s > %s' (term %d, %s)", m.wanted.Account, st.handle.Name, term, m.group.Raft().Status().Cause)
	role := st.out
	st.Do(func() {
		if st.out == role {
			m.promote()
		}
	})
}

// setVoters makes a leader work towards the wanted members.
func (m *member) setVoters() {
	if m.term == 0 {
		return
	}
	if err := m.group.Raft().SetVoters(m.wanted.Voters()); err != nil && !errors.Is(err, raft.ErrNotLeader) {
		m.shard.config.Env.Log.Errorf("JetStream %s cannot change its members: %v", m.title(), err)
	}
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
	st.finder = stream.ReadOnly(st.asset.Messages)
	st.allowPauses()
	m.readEntry()
	m.measure()
	m.Changed()
}

// readEntry takes the configuration of a follower from its store.
func (m *member) readEntry() {
	if entry, _, err := replica.ReadStream(m.stream.asset.Meta()); err == nil && entry.Revision > 0 {
		m.stream.handle.SetConfig(&entry.Config)
	}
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

// Proceed implements engine.GroupApp.
func (m *member) Proceed() { m.shard.engine.Ring() }

// Applied implements engine.GroupApp.
func (m *member) Applied(c engine.Change) {
	for _, note := range c.Told {
		m.hear(note)
	}
	if m.measure(); c.Meta {
		m.readEntry()
		m.Changed()
	}
}

// Replaced implements engine.GroupApp.
func (m *member) Replaced() {
	m.becomeFollower()
	m.endOverlap()
}

// Changed implements engine.GroupApp.
func (m *member) Changed() {
	m.data.reviewFormer(m.group)
	m.reviewStandby()
	if m.follows() && !m.current && m.stream.handle.Config().AllowDirect && m.group.Raft().Leader() != 0 {
		m.shard.armIn(&m.timer, currentRetry)
	}
}

// Stopped implements engine.GroupApp.
func (m *member) Stopped(err error) {
	m.current = false
	m.stopped(m.stream.asset.ID(), err)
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
func (m *member) follows() bool { return m.group != nil && m.log == nil && m.err == nil && !m.closed }

// readable reports whether a follower answers a direct get now. A follower that has caught up once goes on
// answering while it has no leader, but never from changes that are not committed.
func (m *member) readable() bool {
	if m.current && !m.group.Committed() && !m.replaying() { // a snapshot has begun
		m.current = false
		m.shard.armIn(&m.timer, 0)
	}
	return m.current && !m.replaying()
}

// passOn publishes a direct get again that this member took and can no longer answer, so that another member
// gets it. It returns false if there may be no such member.
func (m *member) passOn(i *item) bool {
	if m.group == nil || m.closed || m.group.Err() != nil || m.group.Raft().Leader() == 0 || m.log != nil {
		return false
	}
	m.resubscribe() // else the get could return to this member
	subject, reply, header, payload := i.parts()
	out := m.shard.output.Queue(nil)
	out.Add(int(i.loop), &port.Outgoing{Place: m.stream.handle.Account.Place, To: subject, Reply: reply, Header: header, Payload: payload, Asks: true})
	return true
}

// replaying reports whether the engine has paused the store of a follower in the middle of a long entry.
func (m *member) replaying() bool {
	return m.follows() && m.stream.asset.Messages.Paused() && !m.stream.Paused()
}

// admit reports whether a task may begin. A leader must be allowed to propose, and its held output must be
// within its limit. A follower waits for the end of a long entry.
func (m *member) admit() bool {
	l := m.log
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
		m.shard.timers.Arm(&m.timer, m.busyAt+int64(busyPatience), m.shard.leaders.Now())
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
	switch {
	case m.follows() && !m.current:
		m.current = m.group.Readable()
		m.resubscribe()
		m.Changed()
	case m.busyAt != 0 && m.handing != nil: // the successor has these messages, too, and would store a refused one
		m.busyAt = now - int64(busyPatience-currentRetry)
	case m.busyAt != 0 && now >= m.busyAt+int64(busyPatience):
		m.refuseBacklog()
		m.busyAt = now - int64(busyPatience-currentRetry) // later messages wait only a moment
	}
	return false
}

// refuseBacklog answers the clients that wait for a full group. Their answers reveal nothing of the stream,
// so they overtake its held output. Acknowledgements are lost, and lead to redeliveries.
func (m *member) refuseBacklog() {
	st, out := m.stream, m.shard.output.Queue(nil)
	refusal := api.PubAck{Error: api.ErrStreamTooManyRequests.Err(), Stream: st.handle.Name, Domain: m.shard.config.Env.Domain}
	body := api.AppendPubAck(nil, &refusal)
	st.pause.backlog = slices.DeleteFunc(st.pause.backlog, func(t task) bool {
		for k := range t.items {
			i := &t.items[k]
			switch _, reply, _, _ := i.parts(); {
			case i.kind == itemCall:
				i.request.call.AnswerThrough(&out)
				i.request.call.Fail(api.ErrClusterNotAvail.Err())
			case len(reply) == 0:
			case i.kind == itemPublish:
				out.Answer(int(i.loop), st.handle.Account.Place, reply, body)
			case i.kind == itemPull || i.kind == itemDirect:
				out.Add(int(i.loop), &port.Outgoing{Place: st.handle.Account.Place, To: reply, Header: []byte(api.StatusTooManyRequests)})
			}
			if i.traced != nil {
				i.traced(port.Traced{Error: refusal.Error.Description})
			}
		}
		if len(t.items) > 0 {
			st.shrinkBacklog(t.bytes)
		}
		return len(t.items) > 0
	})
}
