package detector

import (
	"slices"
	"sync/atomic"
	"time"
)

// A Socket is a watched connection. Its methods must not block or call the Detector.
type Socket interface {
	// Progress returns the bytes that the system has taken and delivered, and whether it takes no more.
	Progress() (written, read uint32, full bool)
	// OnNextWrite is loop.Conn.OnNextWrite.
	OnNextWrite(f func())
	// Inspect calls done later. starved says that this server would read the connection, and that no input waits.
	Inspect(done func(starved bool))
	// Fill writes a filler.
	Fill()
	// LimitBackoff is loop.Conn.LimitBackoff.
	LimitBackoff(on bool)
	// Avoid makes queue groups prefer other links, or ends that.
	Avoid(on bool)
	// Abort ends the connection as dead after a delay.
	Abort(delay time.Duration)
}

// Conn is the state of one connection.
type Conn struct {
	peer   *peer
	spec   Spec
	socket Socket
	id     uint32

	openedAt, endedAt time.Duration
	dead              bool          // by a verdict of either server
	succeeded         bool          // a later connection has its role
	outage            time.Duration // how long the route's predecessor delivered nothing
	relapsed          bool          // it has died soon after it has replaced another route
	unread            bool          // the peer has read nothing of the missing bytes between two reports
	limited           bool          // the socket retransmits every second

	listed, known  bool   // in the newest report, and in any judged one
	theirs, before entry  // of the newest report, and of the last judged one
	written, read  uint32 // the own counters at that time

	starved   atomic.Bool // the answer of Socket.Inspect
	strikes   int
	writes    int           // strikes before which the peer has written, or could not
	soundAt   time.Duration // when bytes have last arrived, or none were missing
	notBefore time.Duration // see I3; 0: the connection has caught up

	// The ticks without input, after enough of which the connection ends.
	quiet   int
	quietAt uint32 // bytes read
	waits   atomic.Bool
}

const (
	// The end of a route loses messages, so a route gets the time for one more retransmission than a lane.
	laneStrikes, routeStrikes = 4, 8
	// externalStrikes follow a second without an answer.
	externalStrikes = 6
	// handshakeStrikes applies to a connection that the peer has never listed.
	handshakeStrikes = 8
	// stalledStrikes make a connection a fault for monitoring.
	stalledStrikes = 4
	// writesMin is the evidence for I2. The first write may have arrived before the strikes, and the last may be on its way.
	writesMin = 3
	// survivedFactor times the strikes that a connection has survived are tolerated, up to strikesMax.
	survivedFactor, strikesMax = 3, 24
	// lossyStrikes applies to a line that loses packets at random.
	lossyStrikes = 60
	// roundTripFactor is the further patience in round trips.
	roundTripFactor = 8
	// backoffMax is the longest pause of TCP between two retransmissions.
	backoffMax = 2 * time.Minute
	// verdictLead lets the peer read the verdict before it sees the end of a connection.
	verdictLead = 20 * time.Millisecond
	// Lanes stay down for the time of an election. That time doubles if they have died within relapseTime.
	laneDelayMin, laneDelayMax, relapseTime = time.Second, 4 * time.Second, 4 * time.Second
)

// End reports the end of the connection. c may be nil.
func (c *Conn) End() {
	if c == nil {
		return
	}
	d := c.peer.detector
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.options.Clock()
	c.peer.wake(now)
	if c.known && !c.dead && !c.hasTwin() {
		c.noteLoss(now)
	}
	c.endedAt = now
	c.socket = nil
	c.peer.findLacking()
}

// hasTwin reports whether a duplicate of the route stays open.
func (c *Conn) hasTwin() bool {
	return slices.ContainsFunc(c.peer.conns, func(other *Conn) bool { return other != c && other.replaces(c) })
}

// replaces reports whether the connection works in the role of another one.
func (c *Conn) replaces(old *Conn) bool {
	return c.endedAt == 0 && !c.dead && c.spec.Role == old.spec.Role
}

func (c *Conn) entry(now time.Duration) entry {
	e := entry{id: c.id}
	if c.dead {
		e.flags = flagDead
		return e
	}
	var full bool
	e.written, e.read, full = c.socket.Progress()
	if full {
		e.flags |= flagFull
	}
	if now < c.notBefore {
		e.flags |= flagExcused
	}
	if c.known && c.strikes >= stalledStrikes {
		e.flags |= flagStalled
	}
	return e
}

// observe takes the evidence of one report. If the peer does not list the connection, its end or its handshake is missing.
func (c *Conn) observe(now time.Duration, afterGap bool) {
	written, read, _ := c.socket.Progress()
	theirs, before := c.theirs, c.before
	c.unread = c.listed && theirs.read == before.read && theirs.read != written && (afterGap || theirs.read != c.written)
	if c.unread || (c.known && !c.listed) { // a write to a closed connection causes a reset
		c.socket.Fill()
	}
	if afterGap {
		c.excuse(now)
	}
	complete := c.listed && theirs.written == read
	if complete || read != c.read {
		c.recover(now)
		if !afterGap && c.listed && int32(read-before.written) >= 0 && int32(theirs.read-c.written) >= 0 {
			c.notBefore = 0
		}
	} else {
		c.strike(now, !c.listed || theirs.written != before.written || theirs.flags&flagFull != 0)
	}
	c.known = c.known || c.listed
	c.before = theirs
	c.written, c.read = written, read
}

// excuse implements I3.
func (c *Conn) excuse(now time.Duration) {
	c.notBefore = max(c.notBefore, now+min(now-c.soundAt, backoffMax)+Interval)
}

// excused reports whether I3 protects the connection. An idle receiver may have missed a partition, so the sender has a say.
func (c *Conn) excused(now time.Duration) bool {
	return now < c.notBefore || (c.listed && c.theirs.flags&flagExcused != 0) || now-c.openedAt < min(c.spec.Unheard, backoffMax)
}

func (c *Conn) recover(now time.Duration) {
	if p := c.peer; c.notBefore == 0 && c.known && c.writes > 0 && c.strikes >= p.recentlySurvived(now) {
		p.survived = c.strikes
		p.survivedAt = now
	}
	c.strikes, c.writes = 0, 0
	c.soundAt = now
}

func (c *Conn) strike(now time.Duration, wrote bool) {
	if starved := c.starved.Swap(false); c.strikes > 0 && !starved { // this server is busy
		c.strikes, c.writes = 0, 0
		c.excuse(now)
	}
	c.strikes++
	if wrote {
		c.writes++
	}
	c.socket.Inspect(c.starved.Store)
}

func (c *Conn) overdue(now, roundTrip time.Duration) bool {
	limit := routeStrikes
	switch {
	case c.writes < writesMin, !c.spec.Lane && c.excused(now):
		return false
	case c.spec.External:
		limit = externalStrikes
	case !c.known:
		limit = handshakeStrikes
	case c.spec.Lane:
		limit = laneStrikes
	case now-c.soundAt >= routeStrikes*Interval: // a part of that time had no reports
		limit = laneStrikes + 1
	}
	limit = max(limit, min(survivedFactor*c.peer.recentlySurvived(now), strikesMax))
	if now < c.peer.lossyUntil {
		limit = lossyStrikes
	}
	return c.strikes >= limit+int(roundTripFactor*roundTrip/Interval)
}

// condemn ends the connection. own is false if the verdict is the peer's.
func (c *Conn) condemn(now time.Duration, own bool) {
	if c.dead {
		return
	}
	p := c.peer
	c.dead = true
	c.relapsed = c.outage > 0 && now-c.openedAt < 2*relapseTime
	p.replaced++
	if c.endedAt == 0 {
		c.noteLoss(now)
	}
	if c.spec.Lane && now >= p.lanesAt {
		if now-c.openedAt >= relapseTime {
			p.laneDelay = 0
		}
		p.laneDelay = min(max(2*p.laneDelay, laneDelayMin), laneDelayMax)
		p.lanesAt = now + p.laneDelay
	}
	direction := "to"
	var delay time.Duration
	if own {
		direction = "from"
		delay = verdictLead
	}
	p.detector.options.Warnf("%s - Replacing a dead connection (%s): data %s server %q does not arrive, although that server answers (see %s)",
		c.spec.Address, c.spec.Role, direction, p.name, runbook)
	if c.endedAt == 0 {
		c.socket.Abort(delay)
	}
}
