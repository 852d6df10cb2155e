package detector

import (
	"cmp"
	"time"
)

// Strikes need a peer that answers. This file has the verdicts about one that does not. The more a step loses, the later it comes:
//
//	heartbeats of JetStream are missing, or 1.5 s   another channel is dialled
//	3 s                                             it is a fault for monitoring, and queue groups avoid it
//	10 s                                            its lanes end
//	12 s                                            a gateway or leaf link moves to another server, see Failover
//	ping_max pings                                  its routes end

// laneQuietTicks without a byte end a lane. All releases write to a lane at least every 4 s.
const laneQuietTicks = 20

// MissedHeartbeats reports that JetStream does not hear the server with that name.
func (d *Detector) MissedHeartbeats(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range d.peers {
		if p.name == name && d.options.Clock()-p.lastAt > Interval && p.mayDial() && !d.stopped {
			p.dialChannel()
		}
	}
}

// MissedPings reports that ping_max pings have no answer, and returns whether the link must end. It stays if the reports show that
// one of the servers is only busy. c is nil without reports.
func (c *Conn) MissedPings() (ends bool) {
	if c == nil {
		return true
	}
	d := c.peer.detector
	d.mu.Lock()
	defer d.mu.Unlock()
	return !c.peer.heard(d.options.Clock()) || !c.listed || c.failing()
}

// judgeSilence runs at each tick.
func (p *peer) judgeSilence() {
	if p.silent == silentTicks && p.unreachable() && p.expected() && !p.external {
		p.detector.options.Warnf("Server %q does not answer: it hangs, or the network to it is down (see %s)", p.name, runbook)
	}
	logged := false
	for _, c := range p.conns {
		if c.endedAt != 0 || c.dead || !c.countQuiet() {
			continue
		}
		if !logged {
			logged = true
			p.detector.options.Noticef("%s - Closing a connection to server %q (%s): the server is silent", c.spec.Address, p.name, c.spec.Role)
		}
		c.socket.Abort(0)
	}
}

// countQuiet counts the ticks without a byte, and reports whether they end the connection.
func (c *Conn) countQuiet() bool {
	if _, read, _ := c.socket.Progress(); read != c.quietAt {
		c.quietAt = read
		c.quiet = 0
		return false
	}
	c.quiet++
	if !c.spec.Lane {
		return false
	}
	switch c.quiet % laneQuietTicks {
	case laneQuietTicks - 1:
		c.waits.Store(false)
		c.socket.Inspect(c.waits.Store)
	case 0:
		return c.waits.Load()
	}
	return false
}

// The silence after which a link moves, if another server answers at the link's own address, or at another one. The second case may be
// a short partition, whose messages must survive.
const movedTime, failoverTime = 3500 * time.Millisecond, 12 * time.Second

// Failover judges a gateway or leaf link whose server cannot be asked. Its owner resets it to the zero value at each sign of life.
type Failover struct {
	first time.Duration // the silence at the first answer of another server
}

// OtherAnswers reports that a server has answered which could take the link over. It returns whether the link must end. The whole
// network may have been down until the first answer, so I3 applies.
func (f *Failover) OtherAnswers(silence time.Duration, sameAddress bool) (ends bool) {
	f.first = cmp.Or(f.first, silence)
	limit := failoverTime
	if sameAddress {
		limit = movedTime
	}
	return silence >= max(limit, 2*f.first)
}
