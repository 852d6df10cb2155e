package producer

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/backpressure"
	"peregrine/internal/base/memory"
	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/directory"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/assignment"
	"peregrine/jetstream/internal/transport/wire"
)

// Config has the parts of a server that producers use. Any goroutine may call the functions, and none blocks.
type Config struct {
	Env       *port.Env
	Clock     func() time.Duration // monotonic
	Start     uint64               // the start counter of this server
	View      *assignment.View
	Directory *directory.Directory
	Exchange  *wire.Exchange
	Budget    *budget.Budget
	// BatchTimeout is the time without a message after which a leader abandons an atomic batch.
	BatchTimeout time.Duration
	// Controller runs f on the controller.
	Controller func(f func())
	// LoadAccount is that of peers.Cluster. It may be nil.
	LoadAccount func(name string)
	// Stored reports the highest sequence in the results of another server, before a client gets them.
	Stored func(account, stream string, seq uint64)
	// Reported returns the pressure that other servers have announced for a stream, or nil.
	Reported func(assignment.ID) backpressure.Cause
	// Downstream is intake.Router.Downstream.
	Downstream func(assignment.ID) []backpressure.Cause
	// HearsWhileStuck is that of fabric.Fabric.
	HearsWhileStuck func(peers.ServerID) bool
}

// A Set has the producers of a server.
type Set struct {
	Config
	divisor  int64 // shrinks the credit, so that a simulation reaches its limits
	loops    []loopBatches
	streams  sync.Map       // *stream by assignment.ID; the controller changes it
	servers  atomic.Int64   // of this server's cluster
	queued   memory.Counter // cost of all unsettled batches, with the unused capacity of their buffers
	buffered memory.Counter // bytes of the copies of open atomic batches
	requests memory.Counter // cost of the requests that wait in all producers
	starved  atomic.Bool    // a publisher waits because of queued
	control  control

	mu      sync.Mutex  // guards the rest; a producer's lock may be held
	active  []*producer // those that review visits
	ticking bool        // a regular review is planned
	hurried bool        // an early one is planned
	closed  bool
	peers   map[peers.ServerID]*peerCredit
}

// reviewInterval is the time between two looks at the producers with work.
const reviewInterval = 125 * time.Millisecond

// New returns a set that captures nothing yet. The view must still be empty.
func New(c Config) *Set {
	s := &Set{Config: c, loops: make([]loopBatches, c.Env.Core.Loops()), peers: map[peers.ServerID]*peerCredit{}}
	for _, counter := range [...]*memory.Counter{&s.queued, &s.buffered, &s.requests} {
		counter.Attach(c.Budget.Pool(memory.Publishes))
	}
	if divisor := c.Env.CreditDivisor; divisor != 0 {
		s.divisor = divisor
	}
	c.View.Observe(s.assigned)
	return s
}

// Credit returns the present limits. Any goroutine may call it.
func (s *Set) Credit() budget.Credit {
	c := s.Budget.Credit(int(s.servers.Load()))
	if s.divisor > 1 {
		return c.Shrunk(s.divisor)
	}
	return c
}

func (s *Set) stream(id assignment.ID) *stream {
	value, _ := s.streams.Load(id)
	st, _ := value.(*stream)
	return st
}

// find returns nil if this server has never captured a message for the stream.
func (s *Set) find(id assignment.ID) *producer {
	if st := s.stream(id); st != nil {
		return st.used.Load()
	}
	return nil
}

// Receive is the wire.Handler for producers.
func (s *Set) Receive(from peers.ServerID, r wire.Record) {
	p := s.find(r.Stream)
	if p == nil {
		if r.Kind == wire.Ask { // about an earlier start
			s.Exchange.Send(from, wire.Record{Kind: wire.Confirm, Stream: r.Stream, Start: s.Start})
		}
		return
	}
	p.mu.Lock()
	p.receive(from, &r)
	peer := p.peer
	p.mu.Unlock()
	peer.wake()
	if s.starved.Load() && s.queued.Load() < s.Credit().Queues/2 && s.starved.Swap(false) {
		s.reviewSoon()
	}
}

// activate makes review visit a producer.
func (s *Set) activate(p *producer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active = append(s.active, p)
	s.planTick()
}

// planTick needs the lock.
func (s *Set) planTick() {
	if !s.ticking && !s.closed && len(s.active) > 0 {
		s.ticking = true
		s.Env.After(reviewInterval-s.Clock()%reviewInterval, func() { s.review(&s.ticking) }) // together with the heartbeats
	}
}

// reviewSoon plans an early review. With many producers it waits for further reasons.
func (s *Set) reviewSoon() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.hurried && !s.closed && len(s.active) > 0 {
		s.hurried = true
		s.Env.After(time.Duration(len(s.active))*5*time.Microsecond, func() { s.review(&s.hurried) })
	}
}

// review lets each active producer follow its leader and its deadlines. planned is the flag of the timer that has fired.
func (s *Set) review(planned *bool) {
	s.mu.Lock()
	*planned = false
	s.mu.Unlock()
	s.eachActive((*producer).review)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active = slices.DeleteFunc(s.active, func(p *producer) bool { return p.activity.CompareAndSwap(resting, unlisted) })
	s.planTick()
}

// eachActive calls visit with the lock of each active producer.
func (s *Set) eachActive(visit func(*producer)) {
	s.mu.Lock()
	all := slices.Clone(s.active)
	s.mu.Unlock()
	for _, p := range all {
		p.mu.Lock()
		visit(p)
		peer := p.peer
		p.mu.Unlock()
		peer.wake()
	}
	s.Exchange.Flush()
}

// Close ends all listeners, and reports the messages that were not sent. The controller must have stopped.
func (s *Set) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	for _, a := range s.View.All() {
		if st := s.stream(a.ID); st != nil {
			st.listen(nil)
		}
	}
	s.eachActive(func(p *producer) { p.end(stopping) })
}
