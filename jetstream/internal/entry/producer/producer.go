package producer

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/backpressure"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/transport/wire"
	"peregrine/raft"
)

const (
	// leaderPatience bounds the wait for a leader. Stock clients try twice more after "no responders", and give up after 5 s.
	leaderPatience = 2 * time.Second
	// offlinePatience is the same if no replica's server is connected. A connection may just be opening.
	offlinePatience = 750 * time.Millisecond
	// stallPatience bounds the wait for a leader that sends no results, and for the successor in a leader transfer.
	stallPatience = 10 * time.Second
	// linkPatience is the same for a link, which carries the messages of other clients, too.
	linkPatience = 2 * time.Second
	// clientPatience is the time after which stock clients have given up.
	clientPatience = 5 * time.Second
	// retryTime is the minimum time that a producer waits for an answer before it retries.
	retryTime = 100 * time.Millisecond
)

// state is a producer's relation to the stream's leader.
type state uint8

const (
	searching state = iota // no leader is known
	greeting               // the producer waits for a Welcome
	sending
)

// The values of producer.activity.
const (
	unlisted = iota // not in Set.active
	working
	resting // in Set.active, without work
)

// producer has the unsettled messages of this server for one stream.
type producer struct {
	*stream
	id      assignment.ID
	ackHead string

	// Written under mu, read by loops.
	queued, queuedAcks atomic.Int64 // cost of the queue, and of its batches with only acknowledgements
	blocked            atomic.Bool  // a batch waits for credit
	stuck              atomic.Bool  // there was no progress for linkPatience
	congested          atomic.Bool  // a link has waited linkPatience for downstream backpressure, which persists
	refusing           atomic.Bool  // publishers do not wait
	activity           atomic.Int32

	downstream backpressure.Sender // backpressure downstream of the stream
	watch      backpressure.Watch

	mu       sync.Mutex // guards the rest
	queue    []*batch   // queue[i] has the number low+i if i < numbered
	low      uint64
	numbered int
	sent     int // batches of the queue that this attempt has sent
	serial   uint64
	ended    *refusal // the stream is deleted, or the server stops

	state   state
	leader  peers.ServerID
	term    raft.Term // of the leader, as the view has it
	attempt uint64
	token   uint64 // of the last Welcome, like table
	table   uint64
	window
	barriers

	movedAt time.Duration // the last progress, or the beginning of the wait for it
	lostAt  time.Duration // when the state searching was entered
	askedAt time.Duration // the last Hello or Poll
	usedAt  time.Duration // the last new batch

	failedTransfer raft.Term // the term whose leader had no successor after stallPatience

	scratch     []byte // for one PubAck
	paused      []pausedClient
	requests    []request
	openBatches []*bufferedBatch
	parts       [][]byte // of staging, until a new leader has confirmed all
	leaveDue    bool     // the controller will call stream.leave
	left        bool     // a leaving stream has no listeners any more
}

// submit takes a batch from a loop.
func (p *producer) submit(b *batch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.set.Clock()
	if p.ended != nil {
		p.refuse(b, p.ended)
		return
	}
	// A welcomed producer without batches awaits no record, so nothing else would end its refusals.
	if len(p.queue) == 0 && (!p.refusing.Load() || p.state == sending || now-p.usedAt > leaderPatience) {
		p.moved(now)
		p.lostAt = now
	}
	p.usedAt = now
	p.follow(now)
	if why := p.reviewPatience(now); why != nil && !p.keepsPart(b, why) {
		p.advance()
		return
	}
	p.serial++
	b.serial = p.serial
	b.at = now
	b.barrier = p.neededBarrier()
	p.insert(b)
	p.advance()
}

// insert adds a batch to the queue. Acknowledgements overtake the publishes of other connections that wait for credit.
func (p *producer) insert(b *batch) {
	at := len(p.queue)
	if b.onlyAcks() && p.blocked.Load() {
		for at > p.numbered && !p.queue[at-1].onlyAcks() && !b.sharesClient(p.queue[at-1]) {
			at--
			b.serial = p.queue[at].serial
		}
	}
	p.queue = slices.Insert(p.queue, at, b)
	p.count(b, 1)
}

// count adds a batch to the sizes of the queues, or with the sign -1 removes it.
func (p *producer) count(b *batch, sign int64) {
	cost := sign * b.cost()
	p.queued.Add(cost)
	p.set.queued.Add(cost + sign*(b.data.Size()-int64(len(b.data.Bytes))))
	if b.onlyAcks() {
		p.queuedAcks.Add(cost)
	}
}

// pop removes the first batch, which has a number.
func (p *producer) pop() *batch {
	b := p.queue[0]
	p.queue[0] = nil
	if len(p.queue) == 1 {
		p.queue = p.queue[:0]
	} else {
		p.queue = p.queue[1:]
	}
	p.low++
	p.numbered--
	p.count(b, -1)
	if p.sent > 0 {
		p.sent--
		p.spend(b, -1)
	}
	return b
}

// advance is called after each event. It sends batches, and releases the waiters that can proceed.
func (p *producer) advance() {
	if p.activity.Load() != working && p.activity.Swap(working) == unlisted {
		p.set.activate(p)
	}
	p.send()
	p.releaseRequests()
	if !p.leaving.Load() {
		p.left = false
	} else if len(p.queue) == 0 && !p.left && !p.leaveDue && p.ended == nil {
		p.leaveDue = true
		p.set.Controller(p.leave)
	}
	p.resumeClients()
}

// moved notes progress.
func (p *producer) moved(now time.Duration) {
	p.movedAt = now
	if p.stuck.Load() || p.refusing.Load() {
		p.stuck.Store(false)
		p.refusing.Store(false)
	}
}

// follow greets the stream's leader if the leader has changed.
func (p *producer) follow(now time.Duration) {
	view := p.set.View
	leader, term, up := view.Leadership(p.id)
	if !up && !p.set.HearsWhileStuck(leader) { // a producer needs neither the disk nor a shard
		leader = 0
	}
	if a := p.assigned.Load(); leader == 0 && len(a.Assigned) == 1 && len(a.Leaving) == 0 {
		if only := a.Assigned[0].Replica.Server(); !view.Up(only) { // a silent server may return, and no other one can take over
			leader = only
		}
	}
	if !p.set.Exchange.Reaches(leader) || (p.leaving.Load() && view.ClusterOf(leader) != view.ClusterOf(view.Self())) {
		leader = 0
	}
	if leader == p.leader && (term == p.term || leader == 0) {
		return
	}
	p.rewind()
	p.leader = leader
	p.term = term
	if leader == 0 {
		p.state = searching
		p.lostAt = now
		return
	}
	p.peer, p.ofAccount = p.set.creditOf(leader, p.account.Name)
	p.moved(now)
	p.ask(now)
}

// rewind ends an attempt. The next one sends all unsettled batches again.
func (p *producer) rewind() {
	for _, b := range p.queue[:p.sent] {
		p.spend(b, -1)
	}
	p.sent = 0
	p.attempt++
	p.state = greeting
	p.flushing = false
	p.blocked.Store(false)
}

// ask sends a Hello or a Poll.
func (p *producer) ask(now time.Duration) {
	p.askedAt = now
	switch {
	case p.state == greeting:
		p.set.Exchange.Send(p.leader, p.record(wire.Hello))
	case p.sent > 0:
		p.lazy = false
		p.set.Exchange.Send(p.leader, p.record(wire.Poll))
	}
}

// record returns a record with the number of the next batch to send.
func (p *producer) record(kind wire.Kind) wire.Record {
	return wire.Record{Kind: kind, Stream: p.id, Start: p.set.Start, Attempt: p.attempt, Token: p.token, Low: p.low,
		Number: p.low + uint64(p.sent)}
}

// receive handles a record of a leader.
func (p *producer) receive(from peers.ServerID, r *wire.Record) {
	now := p.set.Clock()
	current := from == p.leader && r.Attempt == p.attempt
	switch {
	case r.Kind == wire.Ask:
		confirm := p.record(wire.Confirm)
		confirm.Attempt = 0 // its rejection ends no attempt
		p.set.Exchange.Send(from, confirm)
		return
	case r.Start != p.set.Start:
		return
	case r.Kind == wire.Results && r.Token == p.token && r.Number == p.low && p.numbered > 0:
		p.grant(r)
		p.moved(now)
		p.settle(p.pop(), r.Body, from)
	case r.Kind == wire.Welcome && current && p.state == greeting:
		p.welcomed(r, now)
	case r.Kind == wire.Reject && current:
		p.rejected(r, now)
	}
	p.advance()
}

func (p *producer) welcomed(r *wire.Record, now time.Duration) {
	if r.Number != p.table { // I4
		p.abandon()
		p.table = r.Number
	}
	p.askedAt = now
	p.grant(r)
	if r.Token != p.token || len(p.queue) == 0 {
		p.moved(now)
	}
	if r.Token != p.token {
		p.token = r.Token
		p.beginRebuffer()
	}
	if r.Low < uint64(len(p.parts)) {
		p.rebuffer(r.Low, now)
		return
	}
	p.parts = nil
	p.state = sending
}

func (p *producer) rejected(r *wire.Record, now time.Duration) {
	wasSending := p.state == sending
	// No leader has served a batch that was sent once and dropped. Its gap stops all later ones (I2).
	if i := r.Number - p.low; r.Number >= p.low && i < uint64(p.sent) && !p.queue[i].resent {
		p.numbered = int(i)
	}
	p.rewind()
	if r.Flags&wire.Stalled != 0 {
		p.refuseAwaited(stalled)
	} else if wasSending && now-p.askedAt >= retryTime {
		p.ask(now)
	}
}

// review checks the leader and the deadlines.
func (p *producer) review() {
	now := p.set.Clock()
	p.expireOpenBatches(now)
	p.reviewDownstream(now)
	if len(p.queue)+len(p.paused)+len(p.openBatches) == 0 && !p.congested.Load() {
		p.queue = nil
		p.activity.CompareAndSwap(working, resting)
		return
	}
	if len(p.queue) > 0 {
		p.follow(now)
		p.reviewPatience(now)
		p.retry(now)
	}
	p.advance()
}

// retry asks a silent leader again, less often the longer it is silent.
func (p *producer) retry(now time.Duration) {
	if now-max(p.askedAt, p.movedAt) >= min(max((now-p.movedAt)/4, retryTime), time.Second) {
		p.ask(now)
	}
}

// reviewPatience ends a wait that has taken too long. It returns the reason for which messages are refused, or nil.
func (p *producer) reviewPatience(now time.Duration) (why *refusal) {
	if now-p.movedAt >= linkPatience {
		p.stuck.Store(true)
	}
	leaving := p.leaving.Load()
	switch {
	case p.state == searching && now-p.lostAt >= p.searchPatience() && !p.awaitsSuccessor(now):
		why = leaderless
	case now-p.movedAt >= stallPatience:
		why = stalled
	default:
		if p.state == greeting && now-p.askedAt >= retryTime && len(p.queue) == 0 {
			p.ask(now)
		}
		return nil
	}
	if leaving && why == leaderless { // the next leader may not know this protocol
		p.abandon()
		p.refuseAll(why)
	}
	if !p.refusing.Swap(true) {
		p.refuseAwaited(why)
	}
	for i := p.numbered - 1; i >= 0 && p.queue[i].expired == nil; i-- {
		p.queue[i].expired = why
	}
	p.retry(now)
	return why
}

func (p *producer) searchPatience() time.Duration {
	if p.set.View.Offline(p.assigned.Load()) {
		return offlinePatience
	}
	return leaderPatience
}

// awaitsSuccessor reports whether a leader transfer is in progress. On overloaded servers, it can outlast leaderPatience.
func (p *producer) awaitsSuccessor(now time.Duration) bool {
	term, awaits := p.set.View.AwaitsSuccessor(p.assigned.Load())
	if awaits && now-p.lostAt >= stallPatience {
		p.failedTransfer = term
	}
	return awaits && term != p.failedTransfer
}

// end settles all batches, and refuses later ones.
func (p *producer) end(why *refusal) {
	p.ended = why
	p.rewind()
	if why == deleted { // no stream has these messages any more
		p.numbered = 0
	}
	p.abandon()
	p.refuseAll(why)
	p.refusing.Store(true)
	p.releaseRequests()
	p.resumeClients()
}
