package host

import (
	"bytes"
	"slices"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/port"
	"peregrine/jetstream/internal/timers"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
	"peregrine/raft"
)

// A client that has written a key expects its value from the next get, and a follower may answer that get. The leader
// sends an entry before it acknowledges the entry. So the follower holds a get until it has applied all entries that
// it has heard of. That costs nothing while the stream is not written.
//
//	get ─▶ entries to apply, or an election? ─ no ─▶ answer
//	             │ yes
//	             ▼
//	           held ─ applied ─▶ answer
//	             └─ too long ─▶ the follower leaves the queue group, and passes the get on

// getState is the part of a member that decides about direct gets while it does not lead.
type getState struct {
	current    bool       // the follower has caught up, so it answers direct gets
	missed     raft.Index // it must apply this entry before it is current again
	leaderless int64      // since then it knows no leader; 0: it knows one
	alone      bool       // it goes on answering without a leader
	held       []heldGet  // oldest first
	getTimer   timers.Timer
}

type heldGet struct {
	item
	index raft.Index // the newest entry that the follower had heard of
	since int64
}

const (
	// currentRetry is the time between two looks at a follower that catches up.
	currentRetry = 20 * time.Millisecond
	// lagPatience is the time for which a get waits for a follower that has a leader.
	lagPatience = 250 * time.Millisecond
	// electionPatience is the time for which gets wait for a new leader.
	electionPatience = 2 * time.Second
	// getsHeldMax is the size of the held gets of a shard, in bytes, at which no further get is held.
	getsHeldMax = 4 << 20
)

// readable reports whether a follower answers direct gets. It never answers from changes that are not committed.
func (m *member) readable() bool {
	if m.current && !m.group.Committed() && !m.replaying() { // a snapshot has begun
		m.current = false
		m.shard.armIn(&m.getTimer, 0)
	}
	return m.current && !m.replaying()
}

// fresh reports whether a direct get that arrives now need not wait.
func (m *member) fresh() bool {
	return m.group == nil || m.stream.Leads() || len(m.held) == 0 && m.decides(^raft.Index(0))
}

// decides reports whether the member can answer, pass on or refuse a get that has to show the entries up to index.
func (m *member) decides(index raft.Index) bool {
	switch r := m.group.Raft(); {
	case m.stream.Leads() || m.closed || m.err != nil:
		return true
	case m.log != nil: // its leader is starting
		return false
	case r.Leader() == 0:
		return m.alone || !m.current && m.leaderless != 0 && m.shard.config.Env.Now() >= m.leaderless+int64(electionPatience)
	case r.Leader() == m.self.Replica: // Lead follows
		return false
	default:
		return !m.current || r.Tip() >= min(index, r.Horizon())
	}
}

// hold keeps a direct get that the member cannot decide yet. i is borrowed.
func (m *member) hold(i *item) bool {
	if i.held || m.fresh() {
		return false
	}
	if m.shard.gets.held >= getsHeldMax {
		m.fallBehind(m.group.Raft().Horizon())
		return false
	}
	h := heldGet{item: *i, index: m.group.Raft().Horizon(), since: m.shard.leaders.Now()}
	h.data, h.held = bytes.Clone(i.data), true
	m.held, m.shard.gets.held = append(m.held, h), m.shard.gets.held+h.size()
	m.shard.timers.Arm(&m.getTimer, h.since+int64(currentRetry), h.since)
	return true
}

// fallBehind makes a follower answer no get until it has applied an entry.
func (m *member) fallBehind(index raft.Index) {
	m.current, m.missed = false, index
	m.resubscribe()
	m.shard.armIn(&m.getTimer, currentRetry)
}

// watchGets follows an event that may decide the held gets, or change whether the follower is current.
func (m *member) watchGets() {
	if m.group == nil || m.group.Raft() == nil {
		return
	}
	leaderless := m.group.Raft().Leader() == 0
	if !leaderless {
		m.leaderless, m.alone = 0, false
	} else if m.leaderless == 0 {
		m.leaderless = m.shard.config.Env.Now()
	}
	switch {
	case len(m.held) > 0:
		m.shard.armIn(&m.getTimer, 0)
	case !m.follows() || !m.stream.handle.Config().AllowDirect:
	case !m.current && !leaderless:
		m.shard.armIn(&m.getTimer, currentRetry)
	case m.current && leaderless && !m.alone:
		m.shard.armIn(&m.getTimer, max(electionPatience-time.Duration(m.shard.config.Env.Now()-m.leaderless), currentRetry))
	}
}

// reviewCurrent decides whether a follower answers direct gets.
func (m *member) reviewCurrent(now int64) {
	was := m.current
	switch r := m.group.Raft(); {
	case !m.current:
		m.current = m.group.Readable() && r.Tip() >= min(m.missed, r.Horizon())
	case m.leaderless != 0 && !m.alone && now >= m.leaderless+int64(electionPatience):
		m.alone = !m.cutOff()
		m.current = m.alone
	}
	if m.current != was {
		m.resubscribe()
	}
}

// cutOff reports whether the follower has lost a leader that may still run. A server that ends closes its routes, and
// its subscriptions end with them. Those of a silent server stay.
func (m *member) cutOff() bool {
	handle := m.stream.handle
	return handle.Account.Place.Listening(pullPrefix + handle.Name + "._")
}

// releaseGets serves the held gets that need not wait any longer.
func (m *member) releaseGets(now int64) {
	n := 0
	for ; n < len(m.held); n++ {
		h, r := &m.held[n], m.group.Raft()
		if m.decides(h.index) {
			continue
		}
		patience := lagPatience
		if r.Leader() == 0 || r.Leader() == m.self.Replica {
			patience = 2 * electionPatience
		}
		if now < h.since+int64(patience) {
			break
		}
		m.fallBehind(h.index)
	}
	if n == 0 {
		return
	}
	items := make([]item, n)
	for k := range items {
		items[k] = m.held[k].item
		m.shard.gets.held -= items[k].size()
	}
	if m.held = slices.Delete(m.held, 0, n); len(m.held) == 0 {
		m.held = nil
	}
	m.stream.submit(task{items: items})
}

// passOn publishes a direct get again that this member took and cannot answer, so that another member gets it. It
// returns false if there may be no such member.
func (m *member) passOn(i *item) bool {
	if m.group == nil || m.closed || m.group.Raft() == nil || m.group.Raft().Leader() == 0 && m.err == nil || m.log != nil {
		return false
	}
	m.resubscribe() // else the get could return to this member
	subject, reply, header, payload := i.parts()
	place := m.stream.handle.Account.Place
	if !place.Listening(string(subject)) {
		return false
	}
	out := m.shard.output.Queue(nil)
	out.Add(int(i.loop), &port.Outgoing{Place: place, To: subject, Reply: reply, Header: header, Payload: payload, Asks: true})
	return true
}

// getTimer is a member as the owner of its timer for gets.
type getTimer struct{ *member }

// Title implements timers.Owner.
func (m getTimer) Title() string { return m.title() }

// Fire implements timers.Owner.
func (m getTimer) Fire() (more bool) {
	now := m.shard.leaders.Now()
	if m.follows() {
		m.reviewCurrent(now)
	}
	if m.releaseGets(now); len(m.held) > 0 {
		m.shard.timers.Arm(&m.getTimer, now+int64(currentRetry), now)
	} else {
		m.watchGets()
	}
	return false
}

// followerFinder answers the direct gets of a follower. Most followers never see one, so the first get makes the finder.
type followerFinder struct {
	messages *store.Messages
	made     *stream.Stream
}

func (f *followerFinder) finder() *stream.Stream {
	if f.made == nil {
		f.made = stream.ReadOnly(f.messages)
	}
	return f.made
}

func (f *followerFinder) Direct(r *api.MsgGetRequest, maxBytes int) (*stream.Get, string) {
	return f.finder().Direct(r, maxBytes)
}

func (f *followerFinder) Next(g *stream.Get, out []stream.Found) ([]stream.Found, bool) {
	return f.finder().Next(g, out)
}
