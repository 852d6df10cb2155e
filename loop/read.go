package loop

import "io"

// ReadBuffer implements Events.
func (l *Loop) ReadBuffer(fd int) []byte {
	c := l.connOf(fd)
	switch {
	case c == nil || c.aside:
		return nil
	case c.pauses&pauseHandler != 0 && !c.closing && (c.partial != nil || c.tls != nil):
		return nil // engines also ask for a paused socket that is broken, whose end must not overtake the kept input
	case c.tls != nil:
		return l.rbuf.buf[:c.readSize()]
	case c.fill != nil:
		b := c.fill.buf[c.filled:]
		return b[:min(len(b), bulkReadSize)]
	}
	n := c.partialLen()
	return l.rbuf.buf[n : n+c.readSize()]
}

// readSize returns the size limit of the next read.
func (c *Conn) readSize() int {
	size := readBufferSize
	switch {
	case c.tls != nil: // its bytes are copied anyway
	case c.huge > 0:
		return headReadSize
	case c.bulk:
		size = bulkReadSize
	}
	if c.stall.limited {
		size = stallReadSize
	}
	size >>= c.loop.group.bufferShift
	if c.loop.group.inbound.readsLittle(c) || c.braked() {
		return min(size>>c.costly, max(c.fillNeed-c.filled, readSizeMin))
	}
	return size >> c.costly
}

// weigh adapts the size of a connection's reads. It makes them smaller while a
// turn has no time for all their bytes, and larger again later.
func (c *Conn) weigh(n int) {
	switch {
	case c.aside:
		least := readSizeMin
		if c.loop.turn.output < slowOutput {
			least = slowReadMin
		}
		if c.readSize() > least {
			c.costly++
		}
	case c.costly > 0 && n == c.readSize() && c.loop.now()-c.loop.turnAt < int64(parseTime)/3:
		c.costly--
	}
}

func (l *Loop) connOf(fd int) *Conn { return l.byFD.Get(fd) }

// Received implements Events.
func (l *Loop) Received(fd, n int, err error) {
	c := l.connOf(fd)
	if c == nil {
		return
	}
	l.begin()
	if n > 0 {
		c.heardAt = l.turnAt
		c.wireIn.Add(uint32(n))
		c.socket.Received(n)
	}
	switch {
	case c.closing || c.pauses != 0:
		// A message from the mailbox has just paused the connection. The bytes
		// are in the buffer already and must not be lost.
		if n > 0 && !c.closing {
			l.current = c
			c.read(n)
		}
	case n > 0:
		l.current = c
		l.polling.asked(c.id, n, l.turnAt)
		l.relaying.read(c, l.turnAt)
		c.read(n)
		c.brake(n)
		l.relaying.passed = l.turn.quiet() && l.turn.output > 0 && !c.dirty
	}
	if err != nil && c.tls != nil && c.tls.hs != nil {
		c.endOfHandshakeInput(err)
	} else if err != nil {
		l.hangUp(c, err)
	}
	l.end()
}

// hangUpsMax is the number of connections that one round of events closes. A close costs as much as many requests.
const hangUpsMax = 8

// hangUp closes a connection whose input has ended. If many end together, tasks close most of them.
func (l *Loop) hangUp(c *Conn, err error) {
	flush := err == io.EOF // the peer may still read, so queued bytes are sent
	if l.together.more() {
		l.hangUps++
	}
	if l.hangUps <= hangUpsMax || c.closing {
		c.startClose(err, flush)
		return
	}
	c.pause(pauseClosing)
	l.Later(func() { c.startClose(err, flush) })
}

// read passes n new bytes to the handler and keeps the bytes that it does not
// consume.
func (c *Conn) read(n int) {
	l := c.loop
	l.lent = 0
	if c.tls != nil {
		c.readTLS(n)
		c.weigh(n)
		return
	}
	if c.fill != nil {
		c.readFill(n)
		return
	}
	kept := c.partialLen()
	b := l.rbuf.buf[:kept+n]
	if kept > 0 {
		copy(b, c.partial.buf)
		c.dropPartial()
	}
	c.more = n >= c.readSize()
	c.consume(b)
	c.huge = 0
	c.weigh(n)
	c.bulk = l.lent > len(b)/2
}

// consume passes b to the handler and keeps the bytes that it does not consume.
// b is borrowed for the turn.
func (c *Conn) consume(b []byte) {
	l := c.loop
	if c.socket != nil && len(b) > 0 && c.waitsBeforeInput() {
		c.setAside(b)
		return
	}
	for len(b) > 0 && !c.closing {
		used, need := c.h.Data(c, b, nil)
		l.turn.input += used
		b = b[used:]
		if c.closing || len(b) == 0 {
			return
		}
		if l.turn.spent && c.pauses&pauseHandler == 0 {
			c.setAside(b)
			return
		}
		if need >= fillMin && need > len(b) {
			c.startFill(b, need)
			return
		}
		if used == 0 || need > len(b) || need == 0 {
			break
		}
	}
	if c.closing || len(b) == 0 {
		return
	}
	if len(b) > l.group.partialMax && c.pauses&pauseHandler == 0 {
		// The handler has left more than PartialMax bytes without naming the
		// length of the frame.
		c.Abort(io.ErrShortBuffer)
		return
	}
	c.keepPartial(b)
}

func (c *Conn) keepPartial(b []byte) {
	switch chunks := &c.loop.chunks; {
	case len(b) > chunkSizes[0] && c.loop.frugal(c):
		c.partial = chunks.getSized(len(b), chunkClasses) // a pooled chunk can be eight times as large
	case len(b) > chunkMax: // on a busy machine, many turns end early
		c.partial = chunks.getLarge(len(b))
	default:
		c.partial = chunks.getSized(len(b), 0)
	}
	c.partial.buf = append(c.partial.buf, b...)
}

// setAside keeps b, for which the turn had no time. The connection is not read
// until the handler has processed b.
func (c *Conn) setAside(b []byte) {
	c.keepPartial(b)
	c.aside = true
	c.loop.queueAside(c)
}

// The poller reports a connection with input set aside in every round, and a round may serve only one of them. Connections beyond
// asidePolled therefore leave the poller until their turn. Otherwise the time to serve all would grow with the square of their number.
const (
	asidePolled = 64
	pauseAside  = pauseInbound << 1 // the connection is in Loop.unread
)

func (l *Loop) queueAside(c *Conn) {
	l.unread = append(l.unread, c)
	if len(l.unread) > asidePolled {
		c.pause(pauseAside)
	}
	l.ring()
}

// readAside passes the input that was set aside for one connection to its
// handler, in a turn of its own. A paused connection keeps its input until it
// is resumed, see resume.
func (l *Loop) readAside() {
	c := l.unread[0]
	l.unread = l.unread[:copy(l.unread, l.unread[1:])]
	c.unpause(pauseAside)
	if c.closing || c.pauses != 0 {
		l.EndEvents() // c may have left output to this turn
		return
	}
	l.begin()
	if !c.closing && c.pauses == 0 {
		c.aside = false
		c.readKept()
	}
	l.end()
}

// readResumed passes input to handlers that have finished waiting. It runs
// after the flush, because the handlers may use the read buffer again, and
// borrowed parts of it must be written or copied first. Input for which the turn has
// no time is set aside.
func (l *Loop) readResumed() {
	for i := 0; i < len(l.resumed); i++ {
		c := l.resumed[i]
		l.resumed[i] = nil
		if c.closing || c.pauses&pauseHandler != 0 {
			continue
		}
		if l.turn.steps >= l.group.bounds.steps || l.Overdue() {
			if !c.aside {
				c.aside = true
				l.queueAside(c)
			}
			continue
		}
		c.readKept()
		if l.stallOn != nil {
			l.applyStall(c)
		}
		l.flush()
	}
	l.resumed = l.resumed[:0]
}

// readKept passes the kept input to the handler.
func (c *Conn) readKept() {
	l := c.loop
	l.current = c
	if c.partial != nil {
		b := l.rbuf.buf
		if n := c.partialLen(); n > len(b) {
			b = make([]byte, n)
		}
		b = b[:copy(b, c.partial.buf)]
		c.dropPartial()
		c.consume(b)
	}
	if c.tls != nil && !c.closing && !c.aside {
		c.readTLS(0)
	}
}

func (c *Conn) partialLen() int {
	if c.partial == nil {
		return 0
	}
	return len(c.partial.buf)
}

func (c *Conn) dropPartial() {
	if c.partial != nil {
		c.loop.chunks.put(c.partial)
		c.partial = nil
	}
}

// startFill starts reading a large frame into a buffer of its own. head is the
// part that has arrived.
func (c *Conn) startFill(head []byte, need int) {
	if !c.loop.group.inbound.admit(c, head, need) {
		return
	}
	c.fillNeed = need
	c.fill = NewShared(min(need, max(fillStep, fillGrowth*len(head), 2*int(c.huge))))
	c.filled = copy(c.fill.buf, head)
	c.huge = 0
}

func (c *Conn) readFill(n int) {
	c.filled += n
	if c.filled < len(c.fill.buf) {
		return
	}
	if c.filled < c.fillNeed {
		grown := NewShared(min(c.fillNeed, fillGrowth*len(c.fill.buf)))
		copy(grown.buf, c.fill.buf)
		c.fill.Release()
		c.fill = grown
		return
	}
	sh := c.fill
	c.fill = nil
	c.filled = 0
	c.fillNeed = 0
	k := c.claim
	c.claim = claim{}
	if len(sh.buf) >= hugeMin {
		c.huge = int32(len(sh.buf))
	}
	c.loop.turn.filled = true
	used, _ := c.h.Data(c, sh.buf, sh)
	c.loop.group.inbound.finish(c, k)
	c.loop.turn.input += used
	if used < len(sh.buf) && !c.closing {
		c.Abort(io.ErrUnexpectedEOF)
	}
	sh.Release()
}

// Writable implements Events. The sockets of a flood's receivers accept bytes all the
// time. Long queues therefore go into the backlog, so that the loop reads quiet
// connections between them.
func (l *Loop) Writable(fd int) {
	c := l.connOf(fd)
	if c == nil || !c.blocked {
		return
	}
	l.begin()
	l.writable(c)
	l.end()
}

func (l *Loop) writable(c *Conn) {
	c.blocked = false
	c.fullSince.Store(0)
	if c.unsent() > quietMax {
		l.postpone(c)
	} else {
		l.markDirty(c)
	}
}
