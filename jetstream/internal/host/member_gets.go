package host

import (
	"bytes"
	"slices"
	"time"

	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/port"
	"peregrine/jetstream/internal/timers"
	"peregrine/jetstream/internal/written"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream"
	"peregrine/raft"
)

// A member holds a direct get until it has applied all entries that it has heard of, and has what the get needs
// (member_reads.go). That costs nothing while the stream is not written.
//
//	get ─▶ entries to apply, an open need, or an election? ─ no ─▶ answer
//	             │ yes
//	             ▼
//	           held ─ applied ─▶ answer
//	             └─ too long ─▶ the follower leaves the queue group, and passes the get on

// getState is the part of a member that decides about direct gets. Its times are those of member.now.
type getState struct {
	current    bool          // the follower has caught up, so it answers direct gets
	missed     raft.Index    // it must apply this entry before it is current again
	leaderless time.Duration // since then it knows no leader; 0: it knows one
	alone      bool          // it goes on answering without a leader
	held       []heldGet     // oldest first
	getTimer   timers.Timer
	readState
}

type heldGet struct {
	item
	index   raft.Index // the newest entry that the follower had heard of
	need    written.Need
	since   time.Duration
	lagging time.Duration // since then it waits for committed entries; 0: not yet
}

// A getVerdict says what becomes of a direct get now.
type getVerdict uint8

const (
	getAnswered getVerdict = iota
	getDeclined            // the member passes it on, or refuses it
	getWaits               // for entries or for a leader
	getAsks                // it waits for the leader's commit index
)

const (
	// currentRetry is the time between two looks at a follower that catches up.
	currentRetry = 20 * time.Millisecond
	// lagPatience is the time for which a get waits for a follower that has a leader.
	lagPatience = 250 * time.Millisecond
	// getPatience is the time for which any get is held at most.
	getPatience = 2 * electionPatience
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

// fresh reports whether a direct get that arrives now can be answered at once.
func (m *member) fresh(in *port.Incoming) bool {
	return m.group == nil || len(m.held) == 0 && m.judge(m.needOf(in.Subject, in.Header, ownGet(in)), ^raft.Index(0)) == getAnswered
}

// judge decides about a get that has a need, and has to show the entries up to index.
func (m *member) judge(need written.Need, index raft.Index) getVerdict {
	switch {
	case !m.decides(index) || m.current && m.replaying():
		return getWaits
	case !m.stream.Leads() && !m.current:
		return getDeclined
	case need == written.Need{} || m.shows(need):
		return getAnswered
	case m.alone:
		return getDeclined
	}
	return getAsks
}

// decides reports whether the member can answer, pass on or refuse a get that has to show the entries up to index.
func (m *member) decides(index raft.Index) bool {
	switch r := m.group.Raft(); {
	case m.stream.Leads() || m.closed || m.err != nil || r == nil:
		return true
	case m.log != nil: // its leader is starting
		return false
	case r.Leader() == 0:
		return m.alone || !m.current && m.leaderless != 0 && m.now() >= m.leaderless+electionPatience
	case r.Leader() == m.self.Replica: // Lead follows
		return false
	default:
		return !m.current || r.Tip() >= min(index, r.Horizon())
	}
}

// hold keeps a direct get that the member cannot decide yet. Otherwise it marks a get that the member must not answer.
// i is borrowed.
func (m *member) hold(i *item) bool {
	if i.held {
		return false
	}
	if m.group == nil {
		i.declined = !m.stream.Leads()
		return false
	}
	subject, _, header, _ := i.parts()
	need, verdict := m.needOf(subject, header, i.own), getWaits
	if len(m.held) == 0 {
		verdict = m.judge(need, ^raft.Index(0))
	}
	if verdict == getAnswered || verdict == getDeclined || m.group.Raft() == nil {
		i.declined = verdict != getAnswered
		return false
	}
	if i.declined = m.shard.gets.held >= getsHeldMax; i.declined {
		m.fallBehind(m.group.Raft().Horizon())
		return false
	}
	h := heldGet{item: *i, index: m.group.Raft().Horizon(), need: need, since: m.now()}
	h.data, h.held = bytes.Clone(i.data), true
	m.held, m.shard.gets.held = append(m.held, h), m.shard.gets.held+h.size()
	if verdict == getAsks {
		m.ask(h.since)
	}
	m.lookAgain()
	return true
}

// lookAgain arms the timer for the held gets, within a turn.
func (m *member) lookAgain() {
	now := m.shard.leaders.Now()
	m.shard.timers.Arm(&m.getTimer, now+int64(currentRetry), now)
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
	m.hearAnswer()
	leaderless := m.group.Raft().Leader() == 0
	if !leaderless {
		m.leaderless, m.alone = 0, false
	} else if m.leaderless == 0 {
		m.leaderless = m.now()
	}
	switch {
	case len(m.held) > 0:
		m.shard.armIn(&m.getTimer, 0)
	case !m.follows() || !m.stream.handle.Config().AllowDirect:
	case !m.current && !leaderless:
		m.shard.armIn(&m.getTimer, currentRetry)
	case m.current && leaderless && !m.alone:
		m.shard.armIn(&m.getTimer, max(electionPatience-(m.now()-m.leaderless), currentRetry))
	}
}

// reviewCurrent decides whether a follower answers direct gets.
func (m *member) reviewCurrent(now time.Duration) {
	was := m.current
	switch r := m.group.Raft(); {
	case !m.current:
		m.current = m.group.Readable() && r.Tip() >= min(m.missed, r.Horizon())
	case m.leaderless != 0 && !m.alone && now >= m.leaderless+electionPatience:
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
	return handle.Account.Place.Listening(api.AckPrefix + handle.Name + "._._._._._._") // only a leader subscribes to acknowledgements
}

// releaseGets serves the held gets that need not wait any longer.
func (m *member) releaseGets(now time.Duration) {
	n := 0
	for n < len(m.held) && m.settle(&m.held[n], now) {
		n++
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

// settle reports whether a held get is answered or declined now.
func (m *member) settle(h *heldGet, now time.Duration) bool {
	verdict := getDeclined
	if m.group.Raft() != nil {
		verdict = m.judge(h.need, h.index)
	}
	if verdict == getAnswered || verdict == getDeclined {
		h.declined = verdict == getDeclined
		return true
	}
	if verdict == getAsks {
		m.ask(now)
	}
	if h.lagging == 0 && m.lags(verdict, now) {
		h.lagging = now
	}
	if now < h.since+getPatience && (h.lagging == 0 || now < h.lagging+lagPatience || !m.lags(verdict, now)) {
		return false
	}
	m.fallBehind(h.index)
	h.declined = true
	return true
}

// lags reports whether a get waits because of this follower. If its leader is slow or silent, no other member is faster.
func (m *member) lags(verdict getVerdict, now time.Duration) bool {
	return m.follows() && m.group.Raft().Leader() != m.self.Replica && m.inContact(now) &&
		(!m.group.Readable() || verdict == getAsks && !m.mayAsk())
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
	now := m.now()
	if m.follows() {
		m.reviewCurrent(now)
	}
	if m.releaseGets(now); len(m.held) > 0 {
		m.lookAgain()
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
