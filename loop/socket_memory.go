package loop

import (
	"slices"
	"time"

	"peregrine/internal/base/machine/sockets"
	"peregrine/internal/base/memory"
)

// tlsBytes is about the memory of an idle TLS connection.
const tlsBytes = 6 << 10

// Within makes the sockets of l begin with the small buffers that a hard limit of b allows.
func (l *Listener) Within(b *memory.Budget) { sockets.PrepareListener(b, l.tcp) }

// Memory returns Config.Memory.
func (g *Group) Memory() *memory.Budget { return g.memory.budget }

// Memory returns the budget of the group.
func (c *Conn) Memory() *memory.Budget { return c.loop.group.Memory() }

// AddState changes the memory that a hard limit counts for c until its end.
func (c *Conn) AddState(bytes int64) { c.socket.Charge(bytes) }

// frugal reports whether c must save memory at the cost of CPU time.
func (l *Loop) frugal(c *Conn) bool { return c != nil && c.socket != nil && l.Scarce() }

// Scarce is Group.Scarce with the memory of this turn, which may serve many receivers. Only the owner may call it.
func (l *Loop) Scarce() bool {
	if l.chunks.held >= 4*chunkMax {
		l.chunks.publish()
	}
	return l.group.Scarce()
}

// chunkFor returns a chunk for n further bytes of q. While memory is scarce, it is not much larger than the queue.
func (l *Loop) chunkFor(q *Queue, n int) *chunk {
	if (q.class == 0 && n <= chunkSizes[0]) || !l.frugal(q.conn) {
		return l.chunks.getSized(n, int(q.class))
	}
	q.look = 0 // the next message checks the limits again
	if size := max(n, q.bytes/4, chunkSizes[0]); size < chunkMax/2 {
		return l.chunks.getSized(size, chunkClasses)
	}
	return l.chunks.getSized(n, int(q.class))
}

// overruns reports whether the receiver c must be closed in the middle of a turn, because its copies of a fan-out do not fit.
// One message can match thousands of subscriptions, and its publisher can wait only afterwards.
func (l *Loop) overruns(c *Conn, lim *Limits, pending int64) bool {
	if c.socket == nil || lim.NeverStalled || pending < behindMin || l.turn.steps < stepsFree {
		return false
	}
	m := &l.group.memory
	held, limit := m.state()
	return limit > 0 && held >= limit+limit/2+m.budget.Heap()/8
}

// takeCompactly is take for a slow receiver of shared messages. Otherwise each of their heads would keep a chunk of its own.
func (q *Queue) takeCompactly(l *Loop, segs []seg) bool {
	large := func(s seg) bool { return s.unfilled() || (s.ck != nil && len(s.b) > chunkSizes[0]/4) }
	if len(segs) < 2 || slices.ContainsFunc(segs, large) {
		return false
	}
	for i, s := range segs {
		if s.sh != nil {
			q.appendShared(l, s.sh, s.b)
		} else {
			q.append(l, s.b)
		}
		l.freeSeg(q, &segs[i])
	}
	return true
}

// sealLimit returns how many bytes may be encrypted or framed ahead. These are copies, whereas receivers share queued messages.
func (c *Conn) sealLimit() int {
	const least = 900 // fits into the smallest chunk
	if c.socket == nil || c.out.bytes <= least {
		return sealAhead
	}
	if !c.loop.frugal(c) {
		return sealAhead
	}
	room := c.socket.Room(min(c.out.bytes, sealAhead))
	c.socket.Wrote(0)
	return max(room-room/16, least)
}

// stalled closes a connection whose socket keeps memory that others need. Any goroutine may call it.
func (c *Conn) stalled() { c.loop.Post(func() { c.Abort(ErrMemoryExceeded) }) }

// takesAll reports whether the budget lets the socket take n bytes. If so, the caller must call c.socket.Wrote.
func (c *Conn) takesAll(n int) bool {
	if c.socket.Room(n) == n {
		return true
	}
	c.socket.Wrote(0)
	return false
}

// awaitRoom takes the place of the engine's event for a socket that the budget counts as full.
func (c *Conn) awaitRoom(waited time.Duration) {
	if c.retry == nil {
		c.retry = new(Timer)
	}
	l := c.loop
	l.Cancel(c.retry)
	pause := sockets.RetryAfter(waited)
	pause = max(pause, min(waited/2, time.Duration(l.live)*2*time.Millisecond, time.Second)) // many waiting sockets are polled less often
	l.AfterFunc(c.retry, pause, func() {
		if !c.blocked || c.fd < 0 {
			return
		}
		if c.socket.Room(max(min(c.unsent(), quietMax), 1)) == 0 {
			c.awaitRoom(waited + pause)
			return
		}
		c.socket.Wrote(0)
		l.writable(c)
	})
}
