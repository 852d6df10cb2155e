package producer

import (
	"math"
	"sync"
	"sync/atomic"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/transport/wire"
)

// window is a producer's use of credit.
type window struct {
	peer            *peerCredit   // of the present or the last leader; nil before the first
	ofAccount       *atomic.Int64 // the publishes of this account in flight to peer
	credit          int64         // that the leader has granted
	publishes, acks int64         // in flight
	lazy            bool          // the last sent batch has the flag wire.Lazy
	inLine          *peerCredit   // has this producer in its line
	first           bool          // the producer has just left the line
}

// peerCredit is the credit that one server grants to all producers of this one. Busy streams share one half. The next quarter is for
// streams with nothing in flight, so that slow streams cannot block others. The last quarter is for acknowledgements.
// An account with nothing in flight may exceed the credit, up to twice its size, so that it does not wait for the streams of another one.
type peerCredit struct {
	granted, used atomic.Int64
	waiting       atomic.Int64             // length of line
	accounts      map[string]*atomic.Int64 // guarded by Set.mu

	mu   sync.Mutex  // guards line; a producer's lock may be held
	line []*producer // producers with nothing in flight that wait for credit
}

func (s *Set) creditOf(server peers.ServerID, account string) (_ *peerCredit, ofAccount *atomic.Int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.peers[server] == nil {
		s.peers[server] = &peerCredit{accounts: map[string]*atomic.Int64{}}
	}
	c := s.peers[server]
	if c.accounts[account] == nil {
		c.accounts[account] = new(atomic.Int64)
	}
	return c, c.accounts[account]
}

func (c *peerCredit) admitsIdle() bool { return c.used.Load() <= c.granted.Load()/4*3 }

// wake passes free credit to the producers in the line. The caller holds no lock. c may be nil.
func (c *peerCredit) wake() {
	for c != nil && c.waiting.Load() > 0 && c.admitsIdle() {
		c.mu.Lock()
		if len(c.line) == 0 {
			c.mu.Unlock()
			return
		}
		p := c.line[0]
		c.line[0] = nil
		c.line = c.line[1:]
		c.waiting.Add(-1)
		c.mu.Unlock()

		p.mu.Lock()
		if p.inLine == c {
			p.inLine = nil
			p.first = p.peer == c
			p.send()
			p.first = false
		}
		p.mu.Unlock()
	}
}

// grant takes the credit in a record of the leader.
func (p *producer) grant(r *wire.Record) {
	p.credit = int64(min(r.StreamCredit, math.MaxInt32))
	p.peer.granted.Store(int64(min(r.PeerCredit, math.MaxInt32)))
}

// spend takes the credit for a batch, or with the sign -1 returns it.
func (p *producer) spend(b *batch, sign int64) {
	cost := sign * b.cost()
	p.peer.used.Add(cost)
	if b.onlyAcks() {
		p.acks += cost
	} else {
		p.publishes += cost
		p.ofAccount.Add(cost)
	}
}

// hasCredit reports whether a batch may be sent. A batch of any size fits if the producer has nothing in flight.
func (p *producer) hasCredit(b *batch) bool {
	c := p.peer
	switch {
	case b.onlyAcks():
		return p.acks == 0 || (p.acks < p.set.Credit().Acks && c.used.Load() < c.granted.Load())
	case p.publishes > 0:
		return p.publishes+b.cost() <= p.credit && c.used.Load()+b.cost() <= c.granted.Load()/2
	case p.first || (c.admitsIdle() && c.waiting.Load() == 0), p.ofAccount.Load() == 0 && c.used.Load() < 2*c.granted.Load():
		return true
	}
	if p.inLine != c {
		p.inLine = c
		c.mu.Lock()
		c.line = append(c.line, p)
		c.waiting.Add(1)
		c.mu.Unlock()
	}
	return false
}

// lazyBytes bounds the acknowledgements in flight whose results are not asked for.
const lazyBytes = 32 << 10

// send sends batches for as long as there is credit.
func (p *producer) send() {
	blocked := false
	for p.state == sending && p.sent < len(p.queue) && p.passesBarrier(p.queue[p.sent]) {
		b := p.queue[p.sent]
		if !p.hasCredit(b) {
			blocked = true
			break
		}
		r := p.record(wire.Batch)
		r.Body = b.data.Bytes
		b.resent = p.sent < p.numbered
		p.sent++
		p.numbered = max(p.numbered, p.sent)
		p.spend(b, 1)
		p.lazy = b.onlyAcks() && b.awaited == 0 && p.acks < lazyBytes
		if p.lazy {
			r.Flags |= wire.Lazy
		}
		if b.expired != nil && p.set.Clock()-b.at >= clientPatience {
			r.Flags |= wire.Expired
		}
		p.set.Exchange.Send(p.leader, r)
	}
	if p.blocked.Load() != blocked {
		p.blocked.Store(blocked)
	}
	if p.lazy && p.state == sending && ((blocked && p.queue[p.sent].onlyAcks()) || len(p.requests) > 0 || p.leaving.Load()) {
		p.ask(p.set.Clock())
	}
}

// barriers keep batches behind the protocol lines that this server has sent over its routes: publishes from before the
// switch to numbers, and the subscriptions that a republished message has to find.
type barriers struct {
	passed   uint64 // a result of neededBarrier
	needed   uint64
	seen     [2]uint64 // stream.switched and the version of the interest, as of needed
	flushing bool
}

// neededBarrier returns batch.barrier for a new batch.
func (p *producer) neededBarrier() uint64 {
	now := [2]uint64{p.switched.Load(), p.seen[1]}
	if p.assigned.Load().Config.Republish != nil && p.leader != p.set.View.Self() {
		now[1] = p.namespace.InterestVersion()
	}
	if now != p.seen {
		p.seen = now
		p.needed++
	}
	return p.needed
}

// passesBarrier reports whether the routes allow a batch. Otherwise it starts a round trip.
func (p *producer) passesBarrier(b *batch) bool {
	if b.barrier <= p.passed {
		return true
	}
	leader := p.set.View.Server(p.leader)
	if p.flushing || leader == nil {
		return false
	}
	p.flushing = true
	attempt := p.attempt
	needed := p.needed
	passed := func() {
		p.mu.Lock()
		if p.attempt == attempt {
			p.flushing = false
			p.passed = needed
			p.advance()
		}
		p.mu.Unlock()
		p.set.Exchange.Flush()
	}
	p.namespace.FlushRoutes(leader.Name, func() { p.set.Env.Go(passed) }) // the caller may still hold the lock
	return false
}
