package producer

import (
	"bytes"
	"slices"
	"sync/atomic"
	"time"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/shard/host"
	"peregrine/jetstream/internal/state/call"
)

// Requests and batches use different connections. This file orders each request after the messages that this server captured before it.

// request waits until the batches up to a serial are settled.
type request struct {
	serial   uint64
	cost     int64
	deadline time.Duration
	client   port.Client
	reads    bool
	proceed  func(inOrder bool)
}

// A request stops waiting after requestPatience, so that an overloaded stream can still be managed, or when the waiting
// requests total requestBytesMax. It then overtakes the publishes of other clients, and fails if its own client has unsettled ones.
const (
	requestPatience = 2 * time.Second
	requestBytesMax = 2 << 20
)

// pending submits the open batch of a loop for a stream, and returns the producer. It may return nil if nothing is unsettled.
func (s *Set) pending(loop int, account string, name []byte) *producer {
	l := &s.loops[loop]
	if len(l.open) == 0 && s.queued.Load() == 0 && s.requests.Load() == 0 {
		return nil
	}
	a := s.View.Stream(account, name)
	if a == nil {
		return nil
	}
	p := s.find(a.ID)
	if p != nil {
		l.find(p).submit()
	}
	return p
}

// inOrder reports whether a request cannot overtake a batch, or should not wait for one.
func (p *producer) inOrder() bool {
	return p.allPosted() || p.refusing.Load()
}

// allPosted reports whether a request would follow all batches on their way to the stream.
func (p *producer) allPosted() bool {
	return len(p.queue) == 0 || (p.leader == p.set.View.Self() && p.sent == len(p.queue))
}

// overtakes reports whether a request would take effect before a publish of its client. A read of a stream that refuses publishes does
// not count, because its answer tells the client why.
func (p *producer) overtakes(r *request) bool {
	if p.allPosted() || (r.reads && p.refusing.Load()) {
		return false
	}
	return slices.ContainsFunc(p.queue, func(b *batch) bool {
		return b.serial <= r.serial && !b.onlyAcks() && slices.Contains(b.clients, r.client)
	})
}

// Position implements peers.Sequencer.
func (s *Set) Position(loop int, account string, subject []byte) peers.Position {
	rest, pull := bytes.CutPrefix(subject, []byte(host.PullPrefix))
	rest, get := bytes.CutPrefix(rest, []byte(peers.GetPrefix))
	if !pull && !get {
		return peers.Position{}
	}
	name, _, _ := bytes.Cut(rest, []byte{'.'})
	p := s.pending(loop, account, name)
	if p == nil || p.queued.Load() == 0 {
		return peers.Position{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	anyReplica := get && len(p.assigned.Load().Assigned) > 1 && p.leader != s.View.Self()
	ahead := len(p.queue)
	if p.blocked.Load() { // readers overtake a flood
		ahead = p.sent
	}
	if p.inOrder() || anyReplica || ahead == 0 {
		return peers.Position{}
	}
	return peers.Position{Server: s.View.Self(), Start: s.Start, Number: p.low + uint64(ahead) - 1}
}

// Defer calls proceed when the messages that this server has captured for the stream of a call are settled. It returns false instead
// if the caller need not wait. It runs on the loop of the call. proceed runs on any goroutine, in the order of the calls, and must not
// block. Without inOrder, the call must fail.
func (s *Set) Defer(c *call.Call, proceed func(inOrder bool)) bool {
	p := s.pending(c.Loop, c.Account.Name, []byte(c.Args[0]))
	if p == nil {
		return false
	}
	defer s.Exchange.Flush()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.requests) == 0 && p.allPosted() {
		return false
	}
	p.await(request{cost: int64(c.Size()), client: c.Conn, reads: c.Kind.Reads, proceed: proceed})
	return true
}

// AfterSettled calls done when the messages that all producers have now are settled, or after requestPatience.
func (s *Set) AfterSettled(done func()) {
	var left atomic.Int64
	left.Store(1)
	arrive := func() {
		if left.Add(-1) == 0 {
			done()
		}
	}
	s.eachActive(func(p *producer) {
		left.Add(1)
		p.await(request{proceed: func(bool) { arrive() }})
	})
	arrive()
}

func (p *producer) await(r request) {
	r.serial = p.serial
	r.cost += batchCost
	r.deadline = p.set.Clock() + requestPatience
	p.requests = append(p.requests, r)
	p.set.requests.Add(r.cost)
	p.advance()
}

func (p *producer) releaseRequests() {
	n := 0
	for ; n < len(p.requests); n++ {
		r := &p.requests[n]
		settled := len(p.queue) == 0 || p.queue[0].serial > r.serial
		if !settled && !p.refusing.Load() && p.set.requests.Load() <= requestBytesMax && p.set.Clock() < r.deadline {
			break
		}
		r.proceed(settled || !p.overtakes(r))
		p.set.requests.Add(-r.cost)
	}
	p.requests = slices.Delete(p.requests, 0, n)
}
