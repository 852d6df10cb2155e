package detector

import (
	"slices"
	"time"
)

// A peer is idle while all bytes have arrived in both directions. It needs no timer then, and gets reports only as answers. Lanes carry
// heartbeats, so a peer with JetStream is never idle.

// steadyTime is the longest time between two reports with new bytes that keeps a peer awake. Only one of the two servers can replace
// the channel, and it must notice when the reports of a steady sender stop.
const steadyTime = 3 * Interval

func (d *Detector) idle() bool {
	for _, p := range d.peers {
		if !p.idle {
			return false
		}
	}
	return true
}

// updateIdle runs after each report. moved says that it had new counters.
func (p *peer) updateIdle(now time.Duration, moved bool) {
	steady := moved && now-p.movedAt <= steadyTime
	if moved {
		p.movedAt = now
	}
	if steady || p.external || p.last.echo == 0 || p.detector.comparing || p.disagrees() || !p.hasAllRoutes() || !p.settled() {
		p.wake(now)
		return
	}
	for _, c := range p.conns {
		c.socket.OnNextWrite(p.wrote)
	}
	if !p.settled() { // a write came before OnNextWrite
		p.wake(now)
		return
	}
	for _, c := range p.conns {
		c.observe(now, false)
		c.notBefore = 0
	}
	p.idle = true
	p.silent = 0
	if d := p.detector; d.ticking && d.idle() {
		d.ticking = false
		d.isolated = false
		d.options.Cancel()
	}
}

func (p *peer) settled() bool {
	return !slices.ContainsFunc(p.conns, func(c *Conn) bool {
		if c.spec.Lane || c.endedAt != 0 || c.dead || c.limited || !c.listed || c.theirs.flags&flagStalled != 0 {
			return true
		}
		written, read, _ := c.socket.Progress()
		return written != c.theirs.read || read != c.theirs.written
	})
}

func (p *peer) wrote() {
	d := p.detector
	d.mu.Lock()
	defer d.mu.Unlock()
	p.wake(d.options.Clock())
}

func (p *peer) wake(now time.Duration) {
	if p.idle { // that time was no partition
		p.idle = false
		p.judgedAt = now - Interval/2
		for _, c := range p.conns {
			c.soundAt = now
		}
	}
	p.detector.schedule(now)
}
