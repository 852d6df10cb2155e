package loop

import "sync/atomic"

// flush ends a turn. It begins with connections of other loops. So when a
// client sees the answer to its PING, the messages that it sent before are
// already on their way (I2).
func (l *Loop) flush() {
	l.together.joined = false
	if len(l.unflushed) > 0 {
		l.tellUnflushed()
	}
	for len(l.staged) > 0 || len(l.dirty) > 0 {
		l.flushBuffered()
		if l.together.pays(len(l.dirty)) {
			l.writeTogether()
		}
		// Small queues go first, so that a reply does not wait for a flood
		// beside it.
		for i := 0; i < len(l.dirty); i++ {
			c := l.dirty[i]
			l.dirty[i] = nil
			if c.unsent() > quietMax {
				l.bulky = append(l.bulky, c)
				continue
			}
			c.dirty = false
			l.flushConn(c)
		}
		l.dirty = l.dirty[:0]
		for i, c := range l.bulky {
			l.bulky[i] = nil
			c.dirty = false
			l.flushConn(c)
		}
		l.bulky = l.bulky[:0]
	}
	if len(l.linksOpen) > 0 {
		l.sendNodes()
	}
	if len(l.kept) > 0 || l.rbufKept {
		l.endLoans()
	}
	if len(l.flushed) > 0 {
		l.tellFlushed()
	}
}

// flushBuffered handles the staged output for connections of other loops. It first
// hands over and then writes directly. Otherwise a receiver could see a later
// message of the turn while an earlier one, for another receiver, is still staged.
func (l *Loop) flushBuffered() {
	direct := l.direct[:0]
	l.wakers.share = l.group.wide(len(l.staged))
	for i := 0; i < len(l.staged); i++ {
		if i%fetchEach == 0 && len(l.staged) > fetchEach {
			l.fetchBuffered(l.staged[i:])
		}
		q := l.staged[i]
		l.staged[i] = nil
		if l.takeStaged(q) {
			direct = append(direct, q)
		}
	}
	l.staged = l.staged[:0]
	if len(l.linksOpen) > 0 {
		l.sendNodes()
	}
	l.wakers.share = false
	if l.together.pays(len(direct)) {
		l.writeDirectTogether(direct)
	}
	for i, q := range direct {
		direct[i] = nil
		l.writeDirect(q, i > 0 && l.late())
	}
	l.direct = direct[:0]
	if len(l.linksOpen) > 0 {
		l.sendNodes()
	}
}

// flushConn writes the queued bytes for which the turn has time. It copies
// borrowed bytes that remain.
func (l *Loop) flushConn(c *Conn) {
	q := &c.out
	if q.Msgs != 0 {
		c.outMsgs.Add(q.Msgs)
		c.outBytes.Add(q.Payload)
		q.Msgs, q.Payload = 0, 0
	}
	switch {
	case c.fd < 0:
		q.drop(l) // queued after the close, through an older pointer
	case c.later:
		l.owe(c)
		c.noteUnsent()
	case c.tls != nil:
		l.writeTLS(c)
	default:
		l.writeOut(c)
	}
	if q.lent > 0 {
		q.keep(l)
	}
	if c.tls != nil {
		c.tls.keep(l)
	}
}

func (l *Loop) writeOut(c *Conn) {
	if c.blocked || !c.takeBaton() {
		c.noteUnsent()
		return
	}
	q := &c.out
	var err error
	for !q.empty() && err == nil {
		if l.full() && !l.turn.due {
			c.noteUnsent()
			l.postpone(c)
			l.wakeWaiters(c, false)
			return
		}
		l.turn.due = false
		err = l.writePiece(c, q)
	}
	c.noteUnsent()
	switch {
	case err == nil:
		c.dropBaton()
		c.unblock()
		if c.ending != nil {
			c.outputDone(nil)
		}
	case err == ErrAgain:
		c.block()
		l.wakeWaiters(c, false)
	default:
		q.drop(l)
		c.queued.Store(0)
		c.outputDone(err)
	}
}

// writePiece writes the front of q to the socket of c.
func (l *Loop) writePiece(c *Conn, q *Queue) error {
	limit := l.writeSize.limit()
	iov, size := q.piece(l.iovs[:0], limit)
	if room := c.socket.Room(size); room < size {
		if room == 0 {
			c.awaitRoom(0)
			return ErrAgain
		}
		limit = room
		iov, size = q.piece(l.iovs[:0], limit)
	}
	n, err := l.engine.Write(c.fd, iov)
	clear(iov)
	c.socket.Wrote(n)
	l.turn.cost += n + callCost
	l.turn.largest = max(l.turn.largest, n)
	l.polling.wrote(c.id, l.turnAt)
	c.sent += uint64(n)
	c.countWritten(n)
	q.sent(l, n)
	if n > 0 && (err != nil || size >= limit) {
		c.progressAt.Store(l.turnAt)
	}
	return err
}

// BeforeFlush runs fn when this turn ends, before the output of the turn is written. So
// when a client reads the answer to its PING, fn has run for the messages before the
// PING. fn must not queue output. Only the owner may call BeforeFlush.
func (l *Loop) BeforeFlush(fn func()) { l.unflushed = append(l.unflushed, fn) }

func (l *Loop) tellUnflushed() {
	for i, fn := range l.unflushed {
		l.unflushed[i] = nil
		fn()
	}
	l.unflushed = l.unflushed[:0]
}

// AfterFlush runs fn when all output of this turn is written or on its way to the
// loops that write it. If a part of a message calls it, that is after the last part.
// Messages that fn posts, such as a close, arrive after that output. fn must not queue
// output. Only the owner may call AfterFlush.
func (l *Loop) AfterFlush(fn func()) { l.flushed = append(l.flushed, fn) }

func (l *Loop) tellFlushed() {
	for i := 0; i < len(l.flushed); i++ { // a function may add another one
		fn := l.flushed[i]
		l.flushed[i] = nil
		fn()
	}
	l.flushed = l.flushed[:0]
}

// AwaitOthers runs done on l when the output that other loops have queued so far is written, or in the queues of l's connections. It
// returns false, and does not run done, if l is the only loop. It wakes every loop, so that queueing output needs no bookkeeping.
// Only the owner may call it.
func (l *Loop) AwaitOthers(done func()) (waits bool) {
	others := len(l.group.loops) - 1
	if others == 0 {
		return false
	}
	var left atomic.Int32
	left.Store(int32(others))
	arrive := func() {
		if left.Add(-1) == 0 {
			l.Post(done) // the mailbox keeps its order, so done follows the output of all loops
		}
	}
	for _, other := range l.group.loops {
		if other != l && !other.Post(func() { other.afterStaged(arrive) }) {
			arrive()
		}
	}
	return true
}

// afterStaged is AfterFlush that also waits for a message whose first parts are staged.
func (l *Loop) afterStaged(fn func()) {
	if p := &l.parts; len(p.buffered) > 0 {
		p.flushed = append(p.flushed, fn)
		return
	}
	l.AfterFlush(fn)
}
