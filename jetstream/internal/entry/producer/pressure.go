package producer

import (
	"slices"
	"time"

	"peregrine/internal/base/backpressure"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/budget"
	"peregrine/jetstream/internal/base/port"
)

// pausedClient is a connection that is not read.
type pausedClient struct {
	client port.Client
	resume func()
	link   bool
	acks   bool // an acknowledgement has paused it
	since  time.Duration
}

// isFull reports whether the sender of a publish, or of an acknowledgement, has to wait. Any goroutine may call it.
func (p *producer) isFull(c *budget.Credit, acks bool) bool {
	own, all := p.queued.Load(), p.set.queued.Load()
	if acks {
		own = p.queuedAcks.Load()
		return own >= c.Queue || (own >= lazyBytes && all >= 2*c.Queues)
	}
	// A slow stream may fill all queues. The publisher of another stream then waits only for the results of that stream.
	return own >= c.Queue || (all >= c.Queues && own > 0)
}

// lowMarks returns the limits below which publishers resume.
func (s *Set) lowMarks() budget.Credit {
	c := s.Credit()
	c.Queue -= c.Queue / 4
	c.Queues -= c.Queues / 4
	return c
}

// sheds reports whether a message for a full queue is refused, because its sender cannot wait.
func (p *producer) sheds(in *port.Incoming, c *budget.Credit) bool {
	overflows := p.queued.Load() >= 4*c.Queue
	if in.Unpaced {
		return overflows
	}
	if in.Retried { // its sender bounds its open requests, but not their earlier attempts
		return overflows && p.set.queued.Load() >= c.Overrun
	}
	return in.Linked && p.stuck.Load() && !p.refusing.Load()
}

// Pressure implements backpressure.Cause. The queue drains regardless of what the stream's own output waits for, so cycles do not deadlock.
func (p *producer) Pressure() backpressure.Distance {
	marks := p.set.lowMarks()
	settling := p.leaving.Load() && p.queued.Load() > 0
	return backpressure.LocalIf(!p.refusing.Load() && (settling || p.isFull(&marks, false)))
}

// waitsDownstream reports whether publishers wait for a target of republish, or for the memory of a replica's server.
func (p *producer) waitsDownstream(in *port.Incoming, cfg *api.StreamConfig) (waits bool) {
	waitFor := func(c backpressure.Cause) {
		in.Sender.WaitFor(c)
		p.downstream.WaitFor(c)
		waits = true
	}
	if c := p.set.Reported(p.id); c != nil {
		waitFor(c)
	}
	if cfg.Republish != nil {
		for _, c := range p.set.Downstream(p.id) {
			waitFor(c)
		}
	}
	if waits && !p.watch.Running() {
		p.watch.Start(&p.downstream, p.set.Env, p.set.reviewSoon)
	}
	return waits
}

// reviewDownstream limits how long links wait for backpressure downstream of the stream. After that limit, their publishes
// are refused until the backpressure ends.
func (p *producer) reviewDownstream(now time.Duration) {
	overdue := func(c pausedClient) bool { return c.link && !c.acks && now-c.since >= linkPatience }
	p.congested.Store(p.downstream.Waits() && (p.congested.Load() || slices.ContainsFunc(p.paused, overdue)))
}

// slowDown makes the publisher of a captured message wait.
func (p *producer) slowDown(in *port.Incoming, open *openBatch, acks bool) {
	in.Sender.WaitFor(p)
	if p.leaving.Load() {
		open.submit()
	}
	client, ok := in.Client.(port.PausableClient)
	if !ok || p.refusing.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.paused); n == 0 || p.paused[n-1].client != in.Client {
		p.paused = append(p.paused, pausedClient{in.Client, client.Pause(), in.Linked, acks, p.set.Clock()})
		p.advance()
	}
}

// resumeClients resumes reading from the connections that no longer need to wait.
func (p *producer) resumeClients() {
	if len(p.paused) == 0 {
		return
	}
	marks := p.set.lowMarks()
	settling := p.leaving.Load() && (len(p.queue) > 0 || !p.left)
	publishersWait := settling || p.isFull(&marks, false) || p.downstream.Waits()
	acksWait := settling || p.isFull(&marks, true)
	refusing, stuck := p.refusing.Load(), p.stuck.Load()
	p.paused = slices.DeleteFunc(p.paused, func(c pausedClient) bool {
		waits := (c.acks && acksWait) || (!c.acks && publishersWait)
		overdue := c.link && (stuck || (!c.acks && p.congested.Load()))
		if waits && !refusing && !overdue {
			return false
		}
		c.resume()
		return true
	})
	if len(p.paused) > 0 && p.set.queued.Load() >= marks.Queues {
		p.set.starved.Store(true)
	}
}
