package loop

import "time"

// waitState describes the wait for a full socket. Conn.mark belongs to it as
// well.
type waitState struct {
	since  int64  // loop time when the deadline was armed
	from   uint64 // value of Conn.sent at that time
	pieces int    // number of segments queued at that time
	late   bool   // the previous deadline was missed
}

// block arms the write deadline for the bytes that are queued now.
func (c *Conn) block() {
	l := c.loop
	if !c.blocked {
		c.fullSince.Store(max(l.now(), 1))
	}
	c.blocked = true
	c.noteUnsent()
	if lim := c.limit.Load(); lim != nil && lim.WriteDeadline > 0 && !c.deadline.Armed() && !c.closing {
		pieces, bytes := c.Backlog()
		c.mark = c.sent + uint64(bytes)
		c.wait.since, c.wait.from, c.wait.pieces = l.now(), c.sent, pieces
		l.AfterFunc(&c.deadline, lim.WriteDeadline, c.checkDeadline)
	}
}

func (c *Conn) checkDeadline() {
	if c.closing || !c.blocked {
		return
	}
	if c.sent >= c.mark {
		c.recovered()
		c.block()
		return
	}
	h, ok := c.h.(Lagging)
	lim := c.limit.Load()
	retries := ok && lim != nil && lim.RetryWrites
	moves := retries || (lim != nil && c.pacing.Load() != unpaced)
	room := false
	if moves && c.sent == c.wait.from && !transmits(c.fd, lim.WriteDeadline/2) {
		moves, room = c.tryWrite()
	}
	if !moves {
		c.failOutput(ErrWriteDeadline)
		return
	}
	if retries {
		c.wait.late = true
		h.Late(c)
	}
	c.block()
	if room { // no event follows a complete write
		c.blocked = false
		c.loop.markDirty(c)
	}
}

func (c *Conn) unblock() {
	c.blocked = false
	c.fullSince.Store(0)
	if c.deadline.Armed() {
		c.loop.Cancel(&c.deadline)
	}
	c.recovered()
	c.loop.wakeWaiters(c, false)
}

// recovered tells the handler that a late write is complete.
func (c *Conn) recovered() {
	if !c.wait.late || c.closing {
		return
	}
	c.wait.late = false
	if h, ok := c.h.(Lagging); ok {
		h.Recovered(c, Lag{
			Took:   time.Duration(c.loop.now() - c.wait.since),
			Pieces: c.wait.pieces, Bytes: int(c.mark - c.wait.from),
		})
	}
}

// tryWrite writes to a socket that counts as full. The system reports room only when a large part of the socket's buffer is free,
// which takes longer than a deadline on a slow line. room means that the socket has taken the whole piece.
func (c *Conn) tryWrite() (took, room bool) {
	q := &c.out
	if c.tls != nil {
		q = &c.tls.out
	}
	if q.empty() || !c.takeBaton() {
		return false, false
	}
	before := c.sent
	err := c.loop.writePiece(c, q)
	c.noteUnsent()
	return c.sent > before, err == nil
}

// Sending reports whether output waits for a slow line that has carried some of it lately. A PING waits behind that output, so
// its answer says nothing about the peer yet. Only the owner may call Sending.
func (c *Conn) Sending(within time.Duration) bool {
	return c.fd >= 0 && (c.blocked && c.loop.now()-c.progressAt.Load() < int64(within) || transmits(c.fd, within))
}

// Heard reports whether bytes of the peer have arrived lately, even if they do not complete a frame, or wait for memory.
// Only the owner may call it.
func (c *Conn) Heard(within time.Duration) bool {
	return c.pauses&pauseInbound != 0 || c.heardAt != 0 && c.loop.now()-c.heardAt < int64(within)
}
