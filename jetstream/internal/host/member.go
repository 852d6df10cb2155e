package host

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"peregrine/jetstream/api"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/assignment"
	"peregrine/jetstream/internal/call"
	"peregrine/jetstream/internal/leader"
	"peregrine/jetstream/internal/replica"
	"peregrine/jetstream/internal/timers"
	"peregrine/jetstream/store"
	"peregrine/raft"
)

// member makes one stream of a shard match its assignment. A stream without a group is always led.
//
//	open ─▶ follower ─ Lead ─▶ recovering ─▶ leader: configure, subscribe, report
//	           ▲                                │
//	           └──────────── Follow ────────────┘
type member struct {
	office
	stream  *Stream
	replica *Replica // only the controller may look into it
	self    assignment.Member

	wanted *assignment.Stream
	data   *streamData
	err    error // reason why the member cannot serve
	closed bool

	// These describe the present leadership.
	revision    uint64 // of the stream's configuration
	refused     uint64 // the last revision that could not be applied
	reported    uint64 // the last revision that the controller was told
	configuring bool
	founding    bool       // it has written the first entry of the stream
	since       int64      // start of the leadership, in Unix nanoseconds
	receiving   bool       // the stream waits for an archive, so it has no leader yet
	cancels     []*func()  // see untilEnd
	mirrored    string     // see AnswerFor
	answering   *call.Call // the request that the leader serves now, see answerWhenSafe
	groupState
	changeState
	succession

	subscriptions map[subscription]func()
}

func newMember(r *Replica, s *Shard) *member {
	c, a := r.cluster, r.wanted
	m := &member{office: office{cluster: c, shard: s, account: a.Account}, replica: r, wanted: a}
	m.self, _ = a.On(c.config.View.Self())
	m.timer, m.plan = timers.New(memberTimer{m}), m.planHandOver
	m.getTimer = timers.New(getTimer{m})
	m.initSuccession()
	m.stream = s.NewStream(c.config.Directory.Account(a.Account), a.Config)
	m.stream.member = m
	m.stream.out = new(s.output.Queue(nil)) // refusals need not wait while the stream has no store
	return m
}

// report calls f on the controller, unless the member was closed by then.
func (m *member) report(f func(assignment.ReplicaEvents)) {
	m.reportToController(func() { f(m.replica.events) })
}

// reportToController is report for a function that needs no events.
func (m *member) reportToController(f func()) {
	m.shard.config.Controller(func() {
		if m.replica.member == m {
			f()
		}
	})
}

// entry returns the entry for a new store.
func (m *member) entry(revision uint64) *replica.StreamEntry {
	a := m.wanted
	return &replica.StreamEntry{Account: a.Account, Created: a.Created, Config: *a.Config, ID: uint64(a.ID), Revision: revision, Restoring: a.Restoring}
}

// foundingEntry returns the entry for a new replica of a group. Founders may know different revisions, but need
// equal states. So the entry has only what the local store needs, and the first leader writes the rest.
func (m *member) foundingEntry() *replica.StreamEntry {
	a := m.wanted
	cfg := api.StreamConfig{Name: a.Config.Name, Storage: a.Config.Storage, Compression: a.Config.Compression}
	return &replica.StreamEntry{Account: a.Account, Created: a.Created, Config: cfg, ID: uint64(a.ID)}
}

// open begins to serve the data, or creates it.
func (m *member) open(d *streamData) {
	st, a := m.stream, m.wanted
	switch m.data = d; {
	case m.closed || m.stopsAtOpening():
	case d.stored != nil && d.stored.Offline != "":
		m.fail(errors.New(d.stored.Offline), api.ErrStreamOfflineReason.With(d.stored.Offline))
	case a.Group != 0 && (d.asset == nil || d.asset.Group() != nil || !m.foundsAlone()):
		st.grouped = true
		st.replicated.Store(true)
		m.cluster.config.Place(a.Group, m.shard.Index())
		d.openGroup(m.spec(), m.foundingEntry(), store.Limits{}, m.groupOpened)
	case len(d.former) > 0 || d.asset != nil && d.asset.Group() != nil:
		m.fail(errGrown, api.ErrStreamOfflineReason.With(errGrown.Error()))
	case d.asset != nil:
		d.stored = nil
		st.attach(d.asset)
		st.submit(task{do: m.promote})
	default:
		st.createStore(m.entry(a.Revision), func(err error) {
			if err != nil {
				m.failCreation(err)
				return
			}
			d.asset = st.asset
			st.submit(task{do: m.promote})
		})
	}
}

// errGrown can follow a rescue of the meta group.
var errGrown = errors.New("the meta group has forgotten that the stream was scaled; raise its number of replicas again")

func (m *member) spec() engine.GroupSpec {
	a := m.wanted
	spec := groupSpec(a.Group, m.self.Replica, a.Founders, a.Replicas())
	spec.OnlyInStart = m.self.Start
	return spec
}

func (m *member) failCreation(err error) {
	m.fail(err, api.ErrStreamCreate.With("error creating store for stream: "+err.Error()))
}

// fail reports that the member cannot serve its stream.
func (m *member) fail(cause error, answer *api.Error) {
	m.err = cause
	if id := m.self.Replica; errors.Is(cause, raft.ErrLostState) {
		if !m.stream.inMemory {
			m.reportRepair(0)
		}
		m.report(func(e assignment.ReplicaEvents) { e.Lost(id, cause) })
		return
	}
	m.shard.config.Env.Log.Errorf("JetStream %s cannot be served here: %v", m.title(), cause)
	m.report(func(e assignment.ReplicaEvents) { e.Failed(answer) })
}

// complete adds the member's parts to the options of its leader.
func (m *member) complete(o *leader.Options) {
	if o.Cluster = m; m.group != nil {
		o.Journal, o.IDs = &groupJournal{Journal: m.stream.journal, group: m.group, log: m.log, lane: m.lane}, m.group
		o.Activity = m.group
	} else if m.stream.inMemory {
		o.Journal = memoryJournal{m.stream.journal, m}
	}
}

// promote starts the leader, as a task of the stream.
func (m *member) promote() {
	st := m.stream
	if m.closed || m.salvages() {
		return
	}
	m.founding = false
	entry, err := m.leaderEntry()
	if err != nil {
		m.abdicate(err)
		return
	}
	st.handle.SetConfig(&entry.Config)
	m.revision, m.refused, m.reported, m.configuring = entry.Revision, 0, 0, false
	if m.receiving = entry.Restoring; m.receiving {
		m.reportLeads()
		return
	}
	m.recover(entry, false, func(error) {})
}

// recover starts the leader of a stream with complete data. done is not called if the leadership ends first.
func (m *member) recover(entry *replica.StreamEntry, fromArchive bool, done func(error)) {
	st, role := m.stream, m.stream.out
	st.recover(entry, nil, fromArchive, func(err error) {
		switch {
		case st.out != role || m.closed:
			return
		case err != nil:
			m.abdicate(err)
		default:
			m.since = m.shard.leaders.Now()
			st.leads.Store(true)
			if m.group != nil {
				m.begun()
				m.readChoice()
				m.damagedStarts = 0
				m.succeed()
			}
			if m.recallConsumers(fromArchive); m.standby != nil {
				m.standby.takeOver()
			}
			st.leader.AnnounceConsumers()
			if m.configure(); m.group != nil {
				st.leader.AdviseElected()
				st.leader.ResumeBatches()
				m.watchGets()
			}
		}
		done(err)
	})
}

// leaderEntry returns the stream's entry. The first leader of a group writes it.
func (m *member) leaderEntry() (*replica.StreamEntry, error) {
	entry, unsupported, err := replica.ReadStream(m.stream.asset.Meta())
	switch {
	case err != nil:
		return nil, err
	case unsupported != "":
		return nil, errors.New(unsupported)
	case entry.Revision > 0:
		return entry, nil
	}
	entry, m.founding = m.entry(m.wanted.Revision), true
	m.stream.journal.Configure(entry)
	messages, o := m.stream.asset.Messages, entry.Options(nil).Options
	if err = messages.SetLimits(o.Limits); err == nil && o.FirstSeq > 1 {
		_, err = messages.Compact(o.FirstSeq)
	}
	return entry, err
}

// abdicate gives up a stream whose leader cannot start.
func (m *member) abdicate(err error) {
	if errors.Is(err, replica.ErrUnsupported) {
		m.stopForConsumer()
		return
	}
	if m.group != nil && (errors.Is(err, store.ErrCorrupt) || errors.Is(err, fs.ErrNotExist)) {
		if m.damagedStarts++; m.damagedStarts < damagedStartsMax {
			m.group.Damaged(err) // the replica reloads, and its next start waits for the repair
			return
		}
		err = fmt.Errorf("%w: %w", raft.ErrLostState, err)
	}
	if m.group != nil {
		m.group.Stop(err) // another replica takes over, and Stopped reports the error
		return
	}
	m.stream.resign()
	m.shard.config.Health.Lost(m.stream.asset.ID(), err)
	m.fail(err, api.ErrStreamOfflineReason.With("could not be recovered: "+err.Error()))
}

// assign takes a later assignment.
func (m *member) assign(a *assignment.Stream) {
	m.wanted = a
	if m.self, _ = a.On(m.cluster.config.View.Self()); errors.Is(m.err, errGrown) {
		m.err = nil
		m.shard.withData(a.ID, m.open)
	}
	m.tellLiving()
	m.setVoters()
	m.resubscribe()
	m.stream.submit(task{do: m.configure})
}

// configure makes a leader apply the wanted configuration, subscribe, and report both. It runs as a task.
func (m *member) configure() {
	st, a, role := m.stream, m.wanted, m.stream.out
	if !st.Leads() || m.configuring {
		return
	}
	if a.Revision <= max(m.revision, m.refused) {
		m.resubscribe()
		m.reportLeads()
		m.reportSettled()
		m.grow()
		return
	}
	m.configuring = true
	st.leader.Configure(a.Config, a.Revision, func(err error) {
		if st.out != role {
			return
		}
		if m.configuring = false; err == nil {
			m.revision = a.Revision
			st.meter.Recount()
		} else {
			m.refused = a.Revision
			kept, refusal := st.handle.Config(), api.ErrStreamUpdate.WithError(err)
			st.out.Then(func() { m.report(func(e assignment.ReplicaEvents) { e.Refused(a.Revision, kept, refusal) }) })
		}
		m.configure()
	})
}

// reportLeads tells the controller the leadership and its revision, when that revision is committed.
func (m *member) reportLeads() {
	if term, revision := m.term, m.revision; revision > m.reported {
		m.reported = revision
		m.stream.out.Then(func() { m.report(func(e assignment.ReplicaEvents) { e.Leads(term, revision) }) })
	}
}

// describe is Replica.Describe on the shard.
func (m *member) describe(done func(*api.StreamInfo)) {
	st := m.stream
	answer := func(info *api.StreamInfo) { m.shard.config.Controller(func() { done(info) }) }
	if !st.Leads() {
		answer(nil)
		return
	}
	info, inTime := st.leader.ChangedInfo(), m.untilEnd(func() { answer(nil) })
	st.out.Then(func() {
		if inTime() {
			answer(info)
		}
	})
}

// untilEnd is for work whose caller needs an answer in any case. cancel runs at the end of the leadership,
// unless inTime was called before. After cancel, inTime returns false.
func (m *member) untilEnd(cancel func()) (inTime func() bool) {
	m.cancels = append(m.cancels, &cancel)
	return func() bool {
		i := slices.Index(m.cancels, &cancel)
		if i >= 0 {
			m.cancels = slices.Delete(m.cancels, i, i+1)
		}
		return i >= 0
	}
}

// endLeadership ends the subscriptions of a leader that has gone, and answers those who wait for it.
func (m *member) endLeadership() {
	m.stream.leads.Store(false)
	cancels := m.cancels
	m.cancels, m.receiving = nil, false
	for _, cancel := range cancels {
		(*cancel)()
	}
	m.resubscribe()
}

// close stops serving the stream, and keeps its data.
func (m *member) close() { m.end(false) }

// end stops serving the stream. deleted means that the caller deletes its data.
func (m *member) end(deleted bool) {
	st := m.stream
	st.endPause()
	m.closed, m.current, m.growing = true, false, false
	m.shard.timers.Disarm(&m.timer)
	m.endSuccession()
	if m.group != nil {
		m.leaveGroup(deleted)
	} else if st.led() && deleted {
		st.leader.Delete()
		st.unlist()
	} else {
		st.resign()
	}
	st.meter.Set(0, 0)
	m.endLeadership()
}

// status describes the member for Survey.
func (m *member) status() MemberStatus {
	st := m.stream
	s := MemberStatus{ID: m.wanted.ID, Account: m.wanted.Account, Name: st.handle.Name, Leads: st.Leads(), Err: m.err, Cluster: m.Info()}
	if s.Current = s.Leads; m.group != nil && m.group.Raft() != nil {
		s.Raft, s.Current = m.group.Raft().Status(), s.Leads || m.group.Readable()
	}
	if st.asset != nil {
		first, last := st.asset.Messages.Bounds()
		s.FirstSeq, s.LastSeq = uint64(first), uint64(last)
		s.Messages, s.Bytes = st.asset.Messages.Held()
	}
	return s
}

var _ engine.GroupApp = (*member)(nil)
