package host

import (
	"time"

	"peregrine/internal/parts/peers"
	"peregrine/jetstream/internal/port"
	"peregrine/jetstream/internal/written"
	"peregrine/raft"
)

// A direct get shows each write that was acknowledged through the server of its client. Package written says what such a
// get needs. A replica that has the needed sequence answers at once. Otherwise it asks its leader for the commit index,
// and one answer serves all gets that wait. A replica also asks if it has not heard lately from its leader, or from a quorum
// if it leads: the other servers may have a new leader by then.

// readState is the part of a member that knows which writes its replica has. Its times are those of written.Table.
type readState struct {
	verified     time.Duration // the replica has heard of all writes before this time
	askedAt      time.Duration // of the last question
	contactUntil time.Duration // see inContact
}

const (
	// contactTime is the silence of the leader, or of its quorum, after which gets need a question. The other servers
	// begin an election no earlier than two heartbeats after a cut, which is 500 ms.
	contactTime = 400 * time.Millisecond
	// contactReuse is the time for which one look at the heartbeats holds.
	contactReuse = 50 * time.Millisecond
	// questionRetry is the time after which a question without an answer is repeated.
	questionRetry = 60 * time.Millisecond
)

// ownGet reports whether a get comes from a client of this server.
func ownGet(in *port.Incoming) bool {
	c, ok := in.Client.(peers.OwnClient)
	return ok && c.Own()
}

func (m *member) now() time.Duration { return m.cluster.config.Writes.Now() }

// needOf returns what the replica lacks for a direct get that arrives now, beside the entries that it has heard of.
func (m *member) needOf(subject, header []byte, own bool) (need written.Need) {
	st, name := m.stream, written.StreamOf(subject)
	if string(name) != st.handle.Name || st.linearizable() || m.group.Raft() == nil || m.growing {
		return need // a mirror cannot know the writes to its origin, and the other gets reach the only leader
	}
	now, known := m.now(), own
	if own {
		need = m.cluster.config.Writes.Need(m.wanted.Account, name, m.wanted.ID)
	} else {
		need, known = written.Stamped(header, now)
	}
	switch {
	case m.alone && (!known || need.Changed < m.leaderless-electionPatience): // nobody is left to ask
		need.Changed = 0
	case !m.alone && !m.inContact(now):
		need.Changed = max(need.Changed, now-contactTime)
	}
	return need.After(m.verified)
}

// witnessed reports whether a strong get brings the proof that this member has led when the get began.
func (m *member) witnessed(header []byte, own bool) bool {
	w, ok := written.Witnessed(header)
	return ok && !own && m.stream.Leads() && m.group.Raft().Confirms(w)
}

// offerWitness makes the replica the witness for the strong gets of this server's clients, or ends that.
func (m *member) offerWitness(offer bool) {
	switch r, writes := m.group.Raft(), m.cluster.config.Writes; {
	case r == nil:
	case offer:
		writes.AddFollower(r)
	default:
		writes.RemoveFollower(r)
	}
}

// shows reports whether the replica has all that a get needs. A leader of an earlier release takes no question, so its
// followers go by the sequence alone.
func (m *member) shows(need written.Need) bool {
	if _, last := m.stream.asset.Messages.Bounds(); need.Seq > uint64(last) {
		return false
	}
	return need.Changed == 0 || !m.alone && !m.mayAsk()
}

func (m *member) mayAsk() bool {
	leader := m.group.Raft().Leader()
	return leader == m.self.Replica || leader != 0 && m.shard.config.Env.Levels.MaySend(leader.Server(), peers.LevelFailover)
}

// inContact reports whether heartbeats have come lately from the leader, or from a quorum if this member leads.
func (m *member) inContact(now time.Duration) bool {
	if now < m.contactUntil {
		return true
	}
	heard := func(id raft.ServerID) bool {
		peer, ok := m.cluster.config.Peer(id)
		return ok && peer.Up && peer.Silent < contactTime
	}
	r := m.group.Raft()
	leads := r.Leader() == m.self.Replica
	if leads && !r.Quorum(heard) || !leads && !heard(r.Leader().Server()) {
		return false
	}
	m.contactUntil = now + contactReuse
	return true
}

// ask asks the leader for its commit index, unless a recent question is open. The time of a question is its number.
func (m *member) ask(now time.Duration) {
	if m.askedAt > m.verified && now < m.askedAt+questionRetry || !m.mayAsk() {
		return
	}
	m.askedAt = now
	m.group.Raft().AskCommit(uint64(now))
}

// hearAnswer lets the held gets wait for the entries that the leader has named, instead of their needs.
func (m *member) hearAnswer() {
	r := m.group.Raft()
	if time.Duration(r.Answered()) <= m.verified {
		return
	}
	m.verified = time.Duration(r.Answered())
	for k := range m.held {
		h := &m.held[k]
		if left := h.need.After(m.verified); left != h.need {
			h.need, h.index = left, r.Horizon()
		}
	}
}

// noteLed gives the sequences that a leader may have acknowledged to the table of writes. It precedes the end of a
// leadership, after which other replicas may answer the gets of this server.
func (m *member) noteLed() {
	if st := m.stream; st.Leads() {
		_, last := st.asset.Messages.Bounds()
		m.cluster.config.Writes.Led(m.wanted.Account, st.handle.Name, uint64(last))
	}
}
