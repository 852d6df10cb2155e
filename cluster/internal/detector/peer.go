package detector

import (
	"slices"
	"time"
)

// peer is one process of another server.
type peer struct {
	detector *Detector
	id       uint32
	name     string
	external bool    // a gateway or leaf link
	conns    []*Conn // including those that have ended recently
	byID     map[uint32]*Conn

	channels []*channel        // oldest first
	dial     func(attempt int) // nil: the peer dials
	attempts int
	dialIn   int // ticks until the next attempt is allowed

	last     head          // of its newest report
	lastAt   time.Duration // the arrival of that report
	stamp    time.Duration // of the newest report to it
	silent   int           // ticks since it has confirmed a further report
	answered bool          // a report has left out of turn since the last tick
	judgedAt time.Duration // 0: never

	reached bool              // it has a route, and answers
	hears   map[uint32]string // the peers that it hears, by id

	wanted, lacking []string // roles of routes, see Spec.Wanted
	lacks           []uint32 // the ids of the roles for which it wants a route
	missing         string   // the role of a missing route, or ""
	missingFor      int      // ticks

	idle    bool
	movedAt time.Duration // the arrival of the last report with new counters

	// survived is the most strikes from which a connection has recently recovered. A lossy line has short stalls before long ones.
	survived   int
	survivedAt time.Duration

	packetLostAt, lossyUntil time.Duration // from retransmissions on working channels

	laneDelay, lanesAt time.Duration // delay the next dial of its lanes
	replaced           int64
}

const (
	// lagMax bounds the age of the echo in a report that is used as evidence.
	lagMax = 3 * Interval
	// gapMin is the time between two such reports from which the network may have been down.
	gapMin = 2*Interval + Interval/2
	// silentTicks make a peer unreachable.
	silentTicks = 6
	// endedTime is the time for which an ended connection is remembered, and deadTime the same for a dead one without a replacement.
	endedTime, deadTime = 5 * time.Second, time.Minute
	survivedHalfLife    = 30 * time.Second
)

func (p *peer) add(c *Conn) {
	for _, old := range p.conns {
		if (old.endedAt != 0 || old.dead) && c.replaces(old) {
			old.succeeded = true
		}
	}
	c.findOutage()
	if p.byID[c.id] == nil { // both servers leave the second connection with an id to the pings
		p.byID[c.id] = c
		p.conns = append(p.conns, c)
	}
}

func (p *peer) forgetEnded(now time.Duration) {
	for _, c := range p.conns {
		if c.dead && !c.succeeded && c.endedAt != 0 && now-c.endedAt >= endedTime { // its replacement may have opened before its end
			c.succeeded = c.hasTwin()
		}
	}
	p.conns = slices.DeleteFunc(p.conns, func(c *Conn) bool {
		keep := endedTime
		if c.dead && !c.succeeded && !p.external {
			keep = deadTime
		}
		if c.endedAt == 0 || now-c.endedAt < keep {
			return false
		}
		delete(p.byID, c.id)
		return true
	})
}

// expected reports whether the peer should be running. A server that stops closes its connections.
func (p *peer) expected() bool {
	return slices.ContainsFunc(p.conns, func(c *Conn) bool { return c.endedAt == 0 || (c.dead && !c.succeeded) })
}

// unreachable is false for a peer that has never sent a report, such as an earlier release.
func (p *peer) unreachable() bool { return p.last.echo != 0 && p.silent >= silentTicks }

func (p *peer) tick(now time.Duration) {
	p.silent++
	p.dialIn--
	p.answered = false
	p.closeChannels(func(c *channel) bool {
		c.silent++
		return c.silent > channelTicks
	})
	p.send(now)
	if (p.silent >= dialTicks || len(p.channels) == 0) && p.mayDial() {
		p.dialChannel()
	}
	p.judgeSilence()
	p.countMissing()
	for _, c := range p.conns {
		limit := !p.external && p.last.echo != 0 && (p.silent >= dialTicks || c.unread)
		if c.endedAt == 0 && (limit || c.limited) {
			c.limited = limit
			c.socket.LimitBackoff(limit)
			c.socket.Avoid(p.unreachable())
		}
	}
}

func (p *peer) send(now time.Duration) {
	if len(p.channels) == 0 {
		return
	}
	d := p.detector
	p.stamp = max(now, p.stamp+1)
	h := head{stamp: p.stamp, echo: p.last.stamp, held: now - p.lastAt, digest: p.digest()}
	if p.disagrees() {
		h.flags |= flagCompares
	}
	if d.isolated {
		h.flags |= flagIsolated
	}
	if p.idle {
		h.flags |= flagIdle
	}
	conns := p.conns
	if len(conns) > entriesMax {
		h.flags |= flagIncomplete
		conns = nil
	}
	d.buffer = h.append(d.buffer[:0])
	for _, c := range conns {
		if c.endedAt == 0 || (c.dead && c.listed) {
			d.buffer = c.entry(now).append(d.buffer)
		}
	}
	for _, role := range p.lacking {
		d.buffer = entry{id: idOf(role), flags: flagLacking}.append(d.buffer)
	}
	if p.disagrees() {
		d.buffer = p.appendHeard(d.buffer, now)
	}
	for _, c := range p.channels {
		c.Send(d.buffer[:min(len(d.buffer), reportBytesMax)])
	}
}

func (p *peer) receive(now time.Duration, h head, entries []byte) {
	if h.stamp <= p.last.stamp { // another channel was faster
		return
	}
	timely := h.echo != 0 && now-h.echo <= lagMax
	resumed := now-p.lastAt >= gapMin
	if h.echo > p.last.echo {
		if p.unreachable() && !p.external {
			p.detector.options.Noticef("Server %q answers again", p.name)
		}
		p.silent = 0
		p.dialIn = 0
		p.attempts = 0
	}
	p.last = h
	p.lastAt = now
	if p.reached != p.reachable() {
		p.detector.updateDigest(now)
	}
	p.updateIdle(now, p.takeEntries(now, entries))
	if p.idle {
		if h.flags&flagIdle == 0 {
			p.send(now)
		}
		return
	}
	if (resumed || !timely) && !p.answered { // a fresh echo saves a tick
		p.answered = true
		p.send(now)
	}
	if timely && h.flags&flagIncomplete == 0 && now-p.judgedAt >= Interval/2 {
		p.judge(now, max(now-h.echo-h.held, 0))
	}
}

// takeEntries stores the entries of a report. moved says that the peer has written since the one before.
func (p *peer) takeEntries(now time.Duration, entries []byte) (moved bool) {
	p.hears = nil
	p.lacks = p.lacks[:0]
	for _, c := range p.conns {
		c.listed = false
	}
	for b := range slices.Chunk(entries, entryBytes) {
		e := parseEntry(b)
		c := p.byID[e.id]
		switch {
		case e.flags&flagHeard != 0:
			p.takeHeard(e)
		case e.flags&flagLacking != 0:
			p.lacks = append(p.lacks, e.id)
		case c == nil:
		case e.flags&flagDead != 0:
			p.wake(now)
			c.condemn(now, false)
		default:
			moved = moved || e.written != c.theirs.written
			c.listed = true
			c.theirs = e
		}
	}
	return moved
}

// judge compares the newest report with the own counters.
func (p *peer) judge(now, roundTrip time.Duration) {
	afterGap := now-p.judgedAt >= gapMin
	p.judgedAt = now
	found := false
	for _, c := range p.conns {
		if c.endedAt != 0 || c.dead {
			continue
		}
		c.observe(now, afterGap)
		if c.overdue(now, roundTrip) {
			c.condemn(now, true)
			found = true
		}
	}
	if found {
		p.send(now)
	}
}

func (p *peer) recentlySurvived(now time.Duration) int {
	return p.survived >> ((now - p.survivedAt) / survivedHalfLife)
}
