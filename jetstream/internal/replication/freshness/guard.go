package freshness

import (
	"bytes"
	"slices"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/base/timers"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/transport/fabric"
	"peregrine/jetstream/internal/transport/watermarks"
	"peregrine/raft"
)

// Replica is the local replica of the stream.
type Replica interface {
	Assignment() *assignment.Stream
	Self() raft.ReplicaID
	// Elected reports whether the replica leads its group. The stream's leader may still be starting.
	Elected() bool
	Follows() bool
	Growing() bool
	Failed() bool
	Closed() bool
	// Replaying reports whether the engine has paused the store of a follower in the middle of a long entry.
	Replaying() bool
	// Resubscribe follows a change of Guard.Current.
	Resubscribe()
}

// Shared is common to the guards of one shard.
type Shared struct {
	Writes *watermarks.Table
	Peer   func(peers.ServerID) (fabric.PeerStatus, bool)
	held   int64 // bytes of the held gets
}

// Guard decides about the direct gets of one replica. It implements host.GetGuard. Its times are those of watermarks.Table.
type Guard struct {
	shared  *Shared
	shard   *host.Shard
	stream  *host.Stream
	replica Replica
	group   group // nil until SetGroup

	current    bool          // the follower has caught up, so it answers direct gets
	missed     raft.Index    // it must apply this entry before it is current again
	leaderless time.Duration // since then it knows no leader; 0: it knows one
	alone      bool          // it goes on answering without a leader
	held       []heldGet     // oldest first
	timer      timers.Timer
	readState
}

type heldGet struct {
	host.Item
	index     raft.Index // the newest entry that the follower had heard of
	watermark watermarks.Watermark
	since     time.Duration
	lagging   time.Duration // since then it waits for committed entries; 0: not yet
}

// A getVerdict says what becomes of a direct get now.
type getVerdict uint8

const (
	getAnswered getVerdict = iota
	getDeclined            // the replica passes it on, or refuses it
	getWaits               // for entries or for a leader
	getAsks                // it waits for the leader's commit index
)

const (
	// currentRetry is the time between two looks at a follower that catches up.
	currentRetry = 20 * time.Millisecond
	// lagTimeout is the time for which a get waits for a follower that has a leader.
	lagTimeout = 250 * time.Millisecond
	// getTimeout is the time for which any get is held at most.
	getTimeout = 2 * electionWait
	// electionWait is the time for which gets wait for a new leader.
	electionWait = 2 * time.Second
	// getsHeldMax is the size of the held gets of a shard, in bytes, at which no further get is held.
	getsHeldMax = 4 << 20
)

// New returns the guard of a replica that has no group yet.
func New(shared *Shared, st *host.Stream, r Replica) *Guard {
	g := &Guard{shared: shared, shard: st.Shard(), stream: st, replica: r}
	g.timer = timers.New(g)
	return g
}

// Current reports whether the follower has caught up, and so subscribes to direct gets.
func (g *Guard) Current() bool { return g.current }

// Reset follows a change of the replica's role or content. It answers no get as a follower until it has caught up again.
func (g *Guard) Reset() { g.current = false }

// Applied follows an entry that a follower has applied.
func (g *Guard) Applied() {
	if len(g.held) > 0 {
		g.Review()
	}
}

// Readable reports whether a follower answers direct gets. It never answers from changes that are not committed.
func (g *Guard) Readable() bool {
	if g.current && !g.group.Committed() && !g.replica.Replaying() { // a snapshot has begun
		g.current = false
		g.shard.ArmIn(&g.timer, 0)
	}
	return g.current && !g.replica.Replaying()
}

// StillReadable returns the result of Readable, and changes nothing.
func (g *Guard) StillReadable() bool {
	return g.current && g.group.Committed() && !g.replica.Replaying()
}

// Fresh reports whether a direct get that arrives now can be answered at once.
func (g *Guard) Fresh(in *port.Incoming) bool {
	return g.group == nil ||
		(len(g.held) == 0 && g.judge(g.watermarkOf(in.Subject, in.Header, host.OwnGet(in)), ^raft.Index(0)) == getAnswered)
}

// judge decides about a get that has a watermark, and has to show the entries up to index.
func (g *Guard) judge(watermark watermarks.Watermark, index raft.Index) getVerdict {
	switch {
	case !g.decides(index) || (g.current && g.replica.Replaying()):
		return getWaits
	case !g.stream.Leads() && !g.current:
		return getDeclined
	case watermark == watermarks.Watermark{} || g.shows(watermark):
		return getAnswered
	case g.alone:
		return getDeclined
	}
	return getAsks
}

// decides reports whether the replica can answer, pass on or refuse a get that has to show the entries up to index.
func (g *Guard) decides(index raft.Index) bool {
	switch r := g.group.Raft(); {
	case g.stream.Leads() || g.replica.Closed() || g.replica.Failed() || r == nil:
		return true
	case g.replica.Elected(): // its leader is starting
		return false
	case r.Leader() == 0:
		return g.alone || (!g.current && g.leaderless != 0 && g.now() >= g.leaderless+electionWait)
	case r.Leader() == g.replica.Self(): // Lead follows
		return false
	default:
		return !g.current || g.group.HasMessagesAt(min(index, r.Horizon()))
	}
}

// Hold keeps a direct get that the replica cannot decide yet. Otherwise it marks a get that the replica must not answer.
// i is borrowed.
func (g *Guard) Hold(i *host.Item) bool {
	if i.Held {
		return false
	}
	if g.group == nil {
		i.Declined = !g.stream.Leads()
		return false
	}
	subject, _, header, _ := i.Parts()
	watermark := g.watermarkOf(subject, header, i.Own)
	verdict := getWaits
	if len(g.held) == 0 {
		verdict = g.judge(watermark, ^raft.Index(0))
	}
	if verdict == getAnswered || verdict == getDeclined || g.group.Raft() == nil {
		i.Declined = verdict != getAnswered
		return false
	}
	i.Declined = g.shared.held >= getsHeldMax
	if i.Declined {
		g.fallBehind(g.group.Raft().Horizon())
		return false
	}
	h := heldGet{Item: *i, index: g.group.Raft().Horizon(), watermark: watermark, since: g.now()}
	h.Data = bytes.Clone(i.Data)
	h.Held = true
	g.held = append(g.held, h)
	g.shared.held += h.Size()
	if verdict == getAsks {
		g.askReadIndex(h.since)
	}
	g.lookAgain()
	return true
}

// lookAgain arms the timer for the held gets, within a turn.
func (g *Guard) lookAgain() {
	g.shard.ArmAt(&g.timer, g.shard.Now()+int64(currentRetry))
}

// fallBehind makes a follower answer no get until it has applied an entry.
func (g *Guard) fallBehind(index raft.Index) {
	g.current = false
	g.missed = index
	g.replica.Resubscribe()
	g.shard.ArmIn(&g.timer, currentRetry)
}

// Review follows an event that may decide the held gets, or change whether the follower is current.
func (g *Guard) Review() {
	if g.group == nil || g.group.Raft() == nil {
		return
	}
	g.hearReadIndex()
	leaderless := g.group.Raft().Leader() == 0
	if !leaderless {
		if g.leaderless != 0 && g.current && g.overdue() {
			g.fallBehind(0)
		}
		g.leaderless = 0
		g.alone = false
	} else if g.leaderless == 0 {
		g.leaderless = g.now()
	}
	switch {
	case len(g.held) > 0:
		g.shard.ArmIn(&g.timer, 0)
	case !g.replica.Follows() || !g.stream.Handle().Config().AllowDirect:
	case !g.current && !leaderless:
		g.shard.ArmIn(&g.timer, currentRetry)
	case g.current && leaderless && !g.alone:
		g.shard.ArmIn(&g.timer, max(electionWait-(g.now()-g.leaderless), currentRetry))
	}
}

// reviewCurrent decides whether a follower answers direct gets.
func (g *Guard) reviewCurrent(now time.Duration) {
	was := g.current
	switch r := g.group.Raft(); {
	case !g.current:
		g.current = g.group.Readable() && r.Tip() >= min(g.missed, r.Horizon()) && !g.overdue()
	case g.leaderless != 0 && !g.alone && now >= g.leaderless+electionWait:
		g.alone = !g.cutOff()
		g.current = g.alone
	}
	if g.current != was {
		g.replica.Resubscribe()
	}
}

// overdue reports whether messages have expired while the stream had no leader, and the follower still has them.
func (g *Guard) overdue() bool {
	asset := g.stream.Asset()
	return asset != nil && g.replica.Follows() && asset.Overdue(g.shard.Now())
}

// cutOff reports whether the follower has lost a leader that may still run. A server that ends closes its routes, and
// its subscriptions end with them. Those of a silent server stay.
func (g *Guard) cutOff() bool {
	handle := g.stream.Handle()
	if namespace, ok := handle.Account.Namespace.(patternNamespace); ok { // an entry server captures acknowledgements with another pattern
		return namespace.HasPattern(api.AckPrefix + handle.Name + ".*.*.*.*.*.*")
	}
	return handle.Account.Namespace.Listening(api.AckPrefix + handle.Name + "._._._._._._")
}

// patternNamespace can tell the leader's subscription to acknowledgements from others that match the same subjects.
type patternNamespace interface {
	// HasPattern reports whether anybody subscribes to exactly this pattern. Silent servers count.
	HasPattern(pattern string) bool
}

// releaseGets serves the held gets that need not wait any longer.
func (g *Guard) releaseGets(now time.Duration) {
	n := 0
	for n < len(g.held) && g.settle(&g.held[n], now) {
		n++
	}
	if n == 0 {
		return
	}
	items := make([]host.Item, n)
	for k := range items {
		items[k] = g.held[k].Item
		g.shared.held -= items[k].Size()
	}
	g.held = slices.Delete(g.held, 0, n)
	if len(g.held) == 0 {
		g.held = nil
	}
	g.stream.SubmitItems(items)
}

// settle reports whether a held get is answered or declined now.
func (g *Guard) settle(h *heldGet, now time.Duration) bool {
	verdict := getDeclined
	if g.group.Raft() != nil {
		verdict = g.judge(h.watermark, h.index)
	}
	if verdict == getAnswered || verdict == getDeclined {
		h.Declined = verdict == getDeclined
		return true
	}
	if verdict == getAsks {
		g.askReadIndex(now)
	}
	if h.lagging == 0 && g.lags(verdict, now) {
		h.lagging = now
	}
	if now < h.since+getTimeout && (h.lagging == 0 || now < h.lagging+lagTimeout || !g.lags(verdict, now)) {
		return false
	}
	g.fallBehind(h.index)
	h.Declined = true
	return true
}

// lags reports whether a get waits because of this follower. If its leader is slow or silent, no other replica is faster.
func (g *Guard) lags(verdict getVerdict, now time.Duration) bool {
	return g.replica.Follows() && g.group.Raft().Leader() != g.replica.Self() && g.inContact(now) &&
		(!g.group.Readable() || (verdict == getAsks && !g.mayAsk()))
}

// PassOn publishes a direct get again that this replica took and cannot answer, so that another replica gets it. It
// returns false if there may be no such replica.
func (g *Guard) PassOn(i *host.Item) bool {
	if !g.othersMayAnswer() {
		return false
	}
	g.replica.Resubscribe() // else the get could return to this replica
	subject, reply, header, payload := i.Parts()
	namespace := g.stream.Handle().Account.Namespace
	if !namespace.Listening(string(subject)) {
		return false
	}
	out := g.shard.Output().Queue(nil)
	out.Add(int(i.Loop), &port.Outgoing{Namespace: namespace, To: subject, Reply: reply, Header: header, Payload: payload, Asks: true})
	return true
}

// othersMayAnswer reports whether another replica may be able to answer a get.
func (g *Guard) othersMayAnswer() bool {
	switch {
	case g.group == nil:
		return false
	case g.replica.Closed(): // after scaling or a move, the stream continues on other servers
		return g.stream.Replica().Exists()
	case g.group.Raft() == nil || g.replica.Elected():
		return false
	}
	return g.group.Raft().Leader() != 0 || g.replica.Failed()
}

// Title implements timers.Owner.
func (g *Guard) Title() string { return g.stream.Title() }

// Fire implements timers.Owner.
func (g *Guard) Fire() (more bool) {
	now := g.now()
	if g.replica.Follows() {
		g.reviewCurrent(now)
	}
	g.releaseGets(now)
	if len(g.held) > 0 {
		g.lookAgain()
	} else {
		g.Review()
	}
	return false
}
