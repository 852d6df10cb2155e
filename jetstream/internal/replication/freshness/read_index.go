package freshness

import (
	"sync/atomic"
	"time"

	"peregrine/jetstream/internal/transport/watermarks"
	"peregrine/raft"
)

// readState says which writes the replica has.
type readState struct {
	verified     time.Duration // the replica has heard of all writes before this time
	askedAt      time.Duration // of the last ReadIndex request
	contactUntil atomic.Int64  // see inContact; loops that share the shard write it
}

const (
	// contactTime is the silence of the leader, or of its quorum, after which gets need a ReadIndex request. The other servers
	// begin an election no earlier than two heartbeats after a cut, which is 500 ms.
	contactTime = 400 * time.Millisecond
	// contactReuse is the time for which one look at the heartbeats holds.
	contactReuse = 50 * time.Millisecond
	// readIndexRetry is the time after which a ReadIndex request without an answer is repeated.
	readIndexRetry = 60 * time.Millisecond
)

func (g *Guard) now() time.Duration { return g.shared.Writes.Now() }

// watermarkOf returns what the replica lacks for a direct get that arrives now, beside the entries that it has heard of.
func (g *Guard) watermarkOf(subject, header []byte, own bool) (watermark watermarks.Watermark) {
	st, name := g.stream, watermarks.StreamOf(subject)
	if string(name) != st.Handle().Name || st.Linearizable() || g.group.Raft() == nil || g.replica.Growing() {
		return watermark // a mirror cannot know the writes to its origin, and the other gets reach the only leader
	}
	now := g.now()
	known := own
	if own {
		watermark = g.shared.Writes.Watermark(g.replica.Assignment().Account, name, g.replica.Assignment().ID)
	} else {
		watermark, known = watermarks.ParseWatermark(header, now)
	}
	switch {
	case g.alone && (!known || watermark.Changed < g.leaderless-electionWait): // nobody is left to ask
		watermark.Changed = 0
	case !g.alone && !g.inContact(now):
		watermark.Changed = max(watermark.Changed, now-contactTime)
	}
	return watermark.After(g.verified)
}

// Witnessed reports whether a strong get brings the proof that this replica has led when the get began.
func (g *Guard) Witnessed(header []byte, own bool) bool {
	w, ok := watermarks.Witnessed(header)
	return ok && !own && g.stream.Leads() && g.group.Raft().Confirms(w)
}

// OfferWitness makes the replica the witness for the strong gets of this server's clients, or ends that.
func (g *Guard) OfferWitness(offer bool) {
	switch r, writes := g.group.Raft(), g.shared.Writes; {
	case r == nil:
	case offer:
		writes.AddFollower(r)
	default:
		writes.RemoveFollower(r)
	}
}

// shows reports whether the replica has all that a get needs. A follower without a connection to its leader cannot send a
// ReadIndex request, so it goes by the sequence alone.
func (g *Guard) shows(watermark watermarks.Watermark) bool {
	if _, last := g.stream.Asset().Messages.Bounds(); watermark.Seq > uint64(last) {
		return false
	}
	return watermark.Changed == 0 || (!g.alone && !g.mayAsk())
}

func (g *Guard) mayAsk() bool {
	leader := g.group.Raft().Leader()
	return leader == g.replica.Self() || (leader != 0 && g.shard.Env().Levels.Greeted(leader.Server()))
}

// inContact reports whether heartbeats have come recently from the leader, or from a quorum if this replica leads.
func (g *Guard) inContact(now time.Duration) bool {
	if int64(now) < g.contactUntil.Load() {
		return true
	}
	heard := func(id raft.ServerID) bool {
		peer, ok := g.shared.Peer(id)
		return ok && peer.Up && peer.Silent < contactTime
	}
	r := g.group.Raft()
	leads := r.Leader() == g.replica.Self()
	if (leads && !r.Quorum(heard)) || (!leads && !heard(r.Leader().Server())) {
		return false
	}
	g.contactUntil.Store(int64(now + contactReuse))
	return true
}

// askReadIndex asks the leader for its commit index, unless a recent request is open. The time of a request is its number.
func (g *Guard) askReadIndex(now time.Duration) {
	if (g.askedAt > g.verified && now < g.askedAt+readIndexRetry) || !g.mayAsk() {
		return
	}
	g.askedAt = now
	g.group.Raft().AskCommit(uint64(now))
}

// hearReadIndex lets the held gets wait for the entries that the leader has named, instead of their watermarks.
func (g *Guard) hearReadIndex() {
	r := g.group.Raft()
	if time.Duration(r.Answered()) <= g.verified {
		return
	}
	g.verified = time.Duration(r.Answered())
	for k := range g.held {
		h := &g.held[k]
		if left := h.watermark.After(g.verified); left != h.watermark {
			h.watermark, h.index = left, r.Horizon()
		}
	}
}

// NoteLed gives the sequences that a leader may have acknowledged to the table of writes. It precedes the end of a
// leadership, after which other replicas may answer the gets of this server.
func (g *Guard) NoteLed() {
	if st := g.stream; st.Leads() {
		_, last := st.Asset().Messages.Bounds()
		g.shared.Writes.Led(g.replica.Assignment().Account, st.Handle().Name, uint64(last))
	}
}
