package loop

import (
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
func (c *Conn) frugal() bool { return c.socket != nil && c.loop.group.Scarce() }

// sealLimit returns how many bytes may be encrypted or framed ahead. These are copies, whereas receivers share queued messages.
func (c *Conn) sealLimit() int {
	const least = 900 // fits into the smallest chunk
	if c.socket == nil || c.out.bytes <= least {
		return sealAhead
	}
	c.loop.chunks.publish() // one turn may serve many receivers
	if !c.frugal() {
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
