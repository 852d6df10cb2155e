package loop

import (
	"slices"
	"sync/atomic"
	"time"
)

// A receiver that falls behind slows its producers before anything is dropped
// (I6). Two thresholds of its queue matter:
//
//   - StallSoft, while the socket takes bytes: producers wait until the queue is
//     half empty. That does not take long, and a short queue stays in the
//     processor's cache.
//   - StallHard, in any case: a receiver that has stopped is about to be
//     closed; its producers are slowed so that it has a last chance.
//
// Each wait has a time limit, because a connection may be its own receiver, or two
// connections may answer each other. If a wait reaches this limit although the
// receiver takes bytes, the producer's next read is at most stallReadSize bytes.
// That allows a few megabytes a second, which is enough for such a receiver.
//
// Between the two thresholds, a receiver that takes no bytes does not slow its
// producers. So one dead subscriber does not slow a producer that also serves a
// hundred live ones.
const (
	stallSoftMax    = 20 * time.Millisecond
	stallHardMax    = 10 * time.Millisecond
	stallProgress   = 50 * time.Millisecond
	stallReadSize   = 128 << 10
	waitersPerQueue = 4096
)

// stallState is the state of a paused producer. It is part of the producer's Conn.
type stallState struct {
	timer   Timer
	since   int64
	stalled bool
	limited bool  // the last stall ended at its time limit
	heavy   bool  // its turn has queued much while memory was scarce
	expired bool  // a wait for memory has reached brakeMax, so the next input is handled
	looks   uint8 // until the end of a wait for memory, see brakeSpread
	// on is the receiver that the producer waits for; nil: none. The receiver's loop
	// sets and clears it.
	on    atomic.Pointer[Conn]
	count atomic.Int64
	link  *Conn // a link that has stopped the producer, see memory_links.go; nil: none
}

// overThreshold reports whether a queue with this many pending bytes slows its
// producers, and returns the time limit of the stall.
func (c *Conn) overThreshold(lim *Limits, pending, now int64) (bool, time.Duration) {
	if lim.StallSoft == 0 || pending < lim.StallSoft {
		return false, 0
	}
	if lim.StallHard != 0 && pending >= lim.StallHard {
		return true, stallHardMax
	}
	if now-c.progressAt.Load() < int64(stallProgress) {
		return true, stallSoftMax
	}
	return false, 0
}

// noteStall records that the current turn's producer has a slow receiver. Of
// several time limits the longest counts.
func (l *Loop) noteStall(c *Conn, bound time.Duration) {
	if l.stallOn == nil || bound > l.stallFor {
		l.stallOn, l.stallFor = c, bound
	}
}

// applyStall pauses the producer p at the end of its turn.
func (l *Loop) applyStall(p *Conn) {
	on, bound := l.stallOn, l.stallFor
	l.stallOn, l.stallFor = nil, 0
	if p == nil || p.closing || p.stall.stalled || on.Gone() {
		return
	}
	if lim := p.limit.Load(); lim == nil || lim.NeverStalled {
		return
	}
	l.beginStall(p, bound)
	if on.stopsProducers(on.Pending(), l.turnAt) {
		p.stall.link = on
		return
	}
	if on.loop == l {
		l.addWaiter(on, p)
		return
	}
	n := l.post(on.loop)
	n.items = append(n.items, item{kind: itemWait, conn: on, producer: p})
	l.sendNodes()
}

// beginStall stops reading p until it is resumed or the time limit has passed.
func (l *Loop) beginStall(p *Conn, bound time.Duration) {
	p.stall.stalled = true
	p.stall.count.Add(1)
	p.stall.since = l.now()
	p.pause(pauseStall)
	l.AfterFunc(&p.stall.timer, bound, func() { l.stallOver(p) })
}

// addWaiter adds producer p to the waiters of c, or resumes it if c has
// drained. If c has too many waiters, only the timer resumes p.
func (l *Loop) addWaiter(c, p *Conn) {
	lim := c.limit.Load()
	if c.gone.Load() || lim == nil || c.Pending() < lim.StallSoft/2 {
		l.sendResume(p)
		return
	}
	if p.stall.on.Load() == c {
		return
	}
	if len(c.waiters) >= waitersPerQueue {
		c.waiters = slices.DeleteFunc(c.waiters, func(w *Conn) bool { return w.stall.on.Load() != c })
		if len(c.waiters) >= waitersPerQueue {
			return
		}
	}
	p.stall.on.Store(c)
	c.waiters = append(c.waiters, p)
}

// wakeWaiters resumes the producers that wait for c, if c has drained or always
// is set.
func (l *Loop) wakeWaiters(c *Conn, always bool) {
	if len(c.waiters) == 0 {
		return
	}
	if lim := c.limit.Load(); !always && lim != nil && c.Pending() >= lim.StallSoft/2 {
		return
	}
	for i, p := range c.waiters {
		if p.stall.on.CompareAndSwap(c, nil) {
			l.sendResume(p)
		}
		c.waiters[i] = nil
	}
	c.waiters = c.waiters[:0]
}

func (l *Loop) sendResume(p *Conn) {
	if p.loop == l {
		l.resumeProducer(p)
		return
	}
	n := l.post(p.loop)
	n.items = append(n.items, item{kind: itemResume, conn: p})
}

// stallOver ends a stall at its time limit. A connection that waits for itself keeps
// waiting while its socket takes bytes, because no other connection depends on it, and
// reading more would not help.
func (l *Loop) stallOver(p *Conn) {
	if link := p.stall.link; p.waitsForMemory(l.now()) || link != nil && link.stopsProducers(link.Pending(), l.now()) {
		l.AfterFunc(&p.stall.timer, stallHardMax, func() { l.stallOver(p) })
		return
	}
	on := p.stall.on.Load()
	moves := on != nil && l.now()-on.progressAt.Load() < int64(stallProgress)
	if on == p && moves {
		l.AfterFunc(&p.stall.timer, stallSoftMax, func() { l.stallOver(p) })
		return
	}
	l.resumeProducer(p)
	p.stall.limited = moves
}

func (l *Loop) resumeProducer(p *Conn) {
	if !p.stall.stalled {
		return
	}
	p.stall.stalled, p.stall.limited, p.stall.link = false, false, nil
	p.stall.heavy = false
	l.Cancel(&p.stall.timer)
	l.stalls.Add(1)
	l.stallNanos.Add(l.now() - p.stall.since)
	p.resume(pauseStall)
}
