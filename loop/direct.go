package loop

import "slices"

// The baton of a connection is the right to write to its socket.
//
//	          owner queues its first byte            owner's queue is empty
//	 free ─────────────────────────────▶ held by owner ────────────────▶ free
//	   │                                   ▲
//	   │ other loop, nothing of it under   │ socket was full: the rest goes to
//	   ▼ way, little to write              │ the owner, the baton with it
//	 held by other loop ───────────────────┘
//	   │ all written
//	   ▼
//	 free, or if the owner asked meanwhile: the owner's (itemFlush)
//
// Closing takes the baton and never frees it. So the descriptor cannot be
// closed, and its number reused, while another loop writes to it.

// directMax is the number of bytes up to which another loop writes them itself.
// For fewer bytes, waking the owner costs more than the write. For more bytes,
// the owner's CPU is worth waking it, unless the bytes are borrowed and would
// have to be copied. docs/decisions has the measurements.
const directMax = 32 << 10

// directCost bounds the cost, in bytes and calls, of a turn's writes to sockets
// of other loops. The owners write the rest.
const directCost = 1 << 20

// takeBaton tries to take the baton for the owner. If another loop has it,
// takeBaton returns false, and that loop will pass the baton with itemFlush or
// itemRest. The baton is not free in between, so no loop can write before the
// bytes that the owner has queued (I1, I3).
func (c *Conn) takeBaton() bool {
	if c.holding {
		return true
	}
	for {
		if c.baton.CompareAndSwap(batonFree, batonHeld) {
			c.holding = true
			return true
		}
		if c.baton.CompareAndSwap(batonHeld, batonWanted) || c.baton.Load() == batonWanted {
			return false
		}
	}
}

// gotBaton records that another loop has passed the baton to the owner.
func (c *Conn) gotBaton() {
	c.holding = true
	c.baton.Store(batonHeld)
}

// dropBaton frees the baton. The owner's queue must be empty.
func (c *Conn) dropBaton() {
	c.holding = false
	c.baton.Store(batonFree)
}

// takeStaged gives the staged output for a connection of another loop to its
// owner. If this loop may write it itself, takeStaged returns true and has
// taken the baton.
func (l *Loop) takeStaged(q *Queue) (direct bool) {
	c := q.conn
	l.stages.Delete(int(c.slot))
	if q.Msgs != 0 {
		c.outMsgs.Add(q.Msgs)
		c.outBytes.Add(q.Payload)
	}
	switch {
	case q.empty():
	case c.gone.Load():
		q.drop(l)
	case q.unfilled || l.wakers.share: // see spread.go
		l.handOver(c, q, itemBytes)
	case (q.bytes <= directMax || q.lent > 0) && len(q.segs) <= len(l.iovs) && l.turn.cost < directCost && !l.full() && c.inflight.Load() == 0 &&
		c.baton.CompareAndSwap(batonFree, batonHeld):
		l.turn.cost += q.bytes + callCost
		return true
	default:
		l.handOver(c, q, itemBytes)
	}
	l.unstage(q)
	return false
}

// unstage keeps an empty staging queue for reuse.
func (l *Loop) unstage(q *Queue) {
	q.conn, q.Msgs, q.Payload, q.class, q.withheld, q.unfilled = nil, 0, 0, 0, false, false
	l.stageFree = append(l.stageFree, q)
}

// writeDirect writes staged output, or leaves that to the owner if late is set. The loop
// has the baton.
func (l *Loop) writeDirect(q *Queue, late bool) {
	c := q.conn
	defer l.unstage(q)
	if c.gone.Load() {
		// The owner has begun to close the connection since the check.
		q.drop(l)
		l.releaseForeign(c)
		return
	}
	if late || !c.takesAll(q.bytes) {
		l.handOver(c, q, itemRest)
		return
	}
	iov := q.iov(l.iovs[:0], len(l.iovs))
	n, err := l.group.write(c.fd, iov)
	clear(iov)
	c.socket.Wrote(n)
	if n > 0 {
		c.countWritten(n)
		c.progressAt.Store(l.turnAt)
		q.sent(l, n)
	}
	if err == nil && q.empty() {
		l.releaseForeign(c)
		return
	}
	// The socket is full or broken. In the second case the owner sees the error when
	// it writes the rest.
	l.handOver(c, q, itemRest)
}

func (l *Loop) releaseForeign(c *Conn) {
	if !c.baton.CompareAndSwap(batonHeld, batonFree) {
		n := l.post(c.loop)
		n.items = append(n.items, item{kind: itemFlush, conn: c})
	}
}

// TryWrite writes to the socket on the calling goroutine, which saves waking the loop. Any goroutine may call it. It never
// blocks, and returns the number of bytes that the socket has taken. That is 0 with TLS, and while the connection has
// other output. The caller queues the rest on the loop, and must write nothing else before the rest.
func (c *Conn) TryWrite(iov [][]byte) (n int) {
	if len(iov) > iovMax || c.inflight.Load() != 0 || !c.baton.CompareAndSwap(batonFree, batonHeld) {
		return 0
	}
	size := 0
	for _, b := range iov {
		size += len(b)
	}
	if !c.gone.Load() && c.takesAll(size) {
		n, _ = c.loop.group.write(c.fd, iov) // the owner sees an error when it writes the rest
		c.countWritten(n)
		c.socket.Wrote(n)
	}
	if !c.baton.CompareAndSwap(batonHeld, batonFree) {
		c.loop.postItem(item{kind: itemFlush, conn: c})
	}
	return n
}

// handOver gives the segments of q to the loop of c.
func (l *Loop) handOver(c *Conn, q *Queue, kind itemKind) {
	if q.lent > 0 {
		q.keep(l)
	}
	n := l.post(c.loop)
	if len(n.items) == cap(n.items) { // append would grow a large node in many small steps
		share := len(l.staged)/max(l.group.clients-1, 1) + 1
		n.items, n.segs = slices.Grow(n.items, share), slices.Grow(n.segs, share)
	}
	lo := len(n.segs)
	n.segs = append(n.segs, q.segs[q.head:]...)
	n.load += q.bytes + callCost
	c.inflight.Add(1)
	c.flying.Add(int64(q.bytes))
	n.items = append(n.items, item{kind: kind, conn: c, lo: lo, hi: len(n.segs)})
	clear(q.segs)
	q.bytes = 0
	q.reset(l)
}

// receive takes the segments that handOver has sent.
func (c *Conn) receive(segs []seg) {
	l := c.loop
	before := c.out.bytes
	if c.gone.Load() {
		n := 0
		for i := range segs {
			n += segs[i].size()
			l.freeSeg(&c.out, &segs[i])
		}
		c.arrived(n)
		return
	}
	l.markDirty(c)
	c.out.take(l, segs)
	c.arrived(c.out.bytes - before)
}

// receiveRest continues a write that another loop could not finish. Its bytes
// go first, and this loop now has the baton.
func (c *Conn) receiveRest(segs []seg) {
	l := c.loop
	c.gotBaton()
	before := c.out.bytes
	c.out.prepend(l, segs)
	c.arrived(c.out.bytes - before)
	if c.aborted {
		c.out.drop(l)
		l.finishClose(c)
		return
	}
	l.markDirty(c)
}

// arrived moves n bytes from the count flying to the count queued.
func (c *Conn) arrived(n int) {
	c.out.base = int(c.flying.Add(-int64(n)))
	c.queued.Store(int64(c.out.bytes))
	c.inflight.Add(-1)
}
