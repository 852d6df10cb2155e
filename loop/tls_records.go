package loop

import (
	"errors"
	"io"
)

const (
	pauseTLS = pauseHandler << 1 // the handshake has too much input waiting, or has failed

	// recordMax is the size of the plaintext in a full record.
	recordMax = 16 << 10
	// sealAhead is the number of bytes of ciphertext that are produced before they
	// can be written. It is limited because bytes in the queue can still be dropped
	// and counted as long as they are not encrypted.
	sealAhead = 128 << 10
	// plainSize is the size of the plaintext that one turn can produce: from
	// one read, and from the bytes that are left when a handshake ends.
	plainSize = readBufferSize + 2*handshakeAhead
)

// tlsScratch contains buffers that the TLS connections of a loop share.
type tlsScratch struct {
	plain  []byte // data decrypted in this turn; lent to handlers, so that no part is used twice in a turn
	used   int
	turn   int64 // turn in which used was counted
	gather []byte
}

// plain returns the part of the buffer that is unused in this turn.
func (l *Loop) plain() []byte {
	t := &l.tls
	if t.plain == nil {
		t.plain = make([]byte, l.group.partialMax+plainSize>>l.group.bufferShift)
		t.gather = make([]byte, 0, recordMax)
	}
	if turn := l.turns.Load(); t.turn != turn {
		t.turn, t.used = turn, 0
	}
	return t.plain[t.used:]
}

// readTLS decrypts n new bytes at the beginning of the read buffer and passes
// the result to the handler.
func (c *Conn) readTLS(n int) {
	l, s := c.loop, c.tls
	defer s.countInput()
	if s.hs != nil {
		c.feedHandshake(l.rbuf.buf[:n])
		return
	}
	if !s.open {
		return // the handshake has failed, the connection is about to end
	}
	s.wire.in = l.rbuf.buf[:n]
	err := c.openRecords()
	if errors.Is(err, errNoMore) {
		s.heard(l)
	}
	if n := len(s.wire.in); n > 0 && !c.closing && err == nil {
		// The buffer of this turn is full, so the ciphertext waits for the next
		// turn.
		s.wire.left = append(s.wire.left, s.wire.in...)
	}
	s.wire.in = nil
	s.answer(l)
	if _, n := s.waiting(); n > 0 { // an alert, or the answer to a key update or to a frame
		l.markDirty(c)
		if lim := c.limit.Load(); lim != nil && lim.PendingMax > 0 && int64(c.unsent()) > lim.PendingMax {
			c.Abort(ErrPendingExceeded)
		}
	}
	if s.end != nil && errors.Is(err, errNoMore) {
		err = s.end
	}
	switch {
	case c.closing:
	case c.pauses&pauseHandler != 0 || c.aside: // continues when the handler continues, and finds an end of the input then
	case err == nil:
		// The buffer of this turn is full. The rest gets a turn of its own.
		c.aside = true
		l.queueAside(c)
	case err == s.end && err != io.EOF:
		c.Abort(err)
	case !errors.Is(err, errNoMore):
		c.Close(err)
	}
}

// openRecords decrypts until there are no more bytes (errNoMore), the peer has
// ended the connection (io.EOF), the peer has violated the protocol (another
// error), or the buffer of the turn is full (nil).
func (c *Conn) openRecords() (err error) {
	l := c.loop
	for err == nil && !c.closing && c.pauses&pauseHandler == 0 && !c.aside {
		source := c.tls.source() // the handler may start frames
		if c.fill != nil {
			var n int
			if n, err = source.Read(c.fill.buf[c.filled:]); n > 0 {
				c.readFill(n)
			}
			continue
		}
		room := l.plain()
		kept := c.partialLen()
		if len(room) <= kept+recordMax {
			return nil
		}
		if c.socket != nil && c.tls.frames != nil && l.group.inbound.readsLittle(c) {
			room = room[:kept+readSizeMin] // a few compressed bytes would fill all of it
		}
		at := kept
		for err == nil && at < len(room) {
			var n int
			n, err = source.Read(room[at:])
			at += n
		}
		if at == kept {
			break
		}
		if kept > 0 {
			copy(room, c.partial.buf)
			c.dropPartial()
		}
		l.tls.used += at
		c.consume(room[:at])
	}
	return err
}

// writeTLS encrypts and writes queued data. It replaces writeOut for
// connections that use TLS.
func (l *Loop) writeTLS(c *Conn) {
	s, q := c.tls, &c.out
	if c.closing && !s.open {
		q.drop(l) // the peer could not read it
	}
	if c.blocked || !c.takeBaton() {
		c.noteUnsent()
		return
	}
	var err error
	for {
		if l.full() && c.unsent() > 0 {
			c.noteUnsent()
			l.postpone(c)
			return
		}
		if s.open && !s.mute {
			if err = s.seal(l, q); err != nil && c.ending != nil {
				// After an alert nothing can be encrypted, but the alert itself
				// must still be sent.
				s.mute, err = true, nil
				q.drop(l)
			}
			if err != nil {
				break
			}
		}
		if s.out.empty() {
			if c.ending == nil || !s.open || s.bye {
				break
			}
			if s.sayLast(l) {
				continue
			}
			s.bye = true
			if s.mute || s.conn == nil || s.conn.CloseWrite() != nil {
				break
			}
			continue
		}
		if err = l.writePiece(c, &s.out); err != nil {
			break
		}
	}
	c.noteUnsent()
	switch {
	case err == nil:
		c.unblock()
		c.outputDone(nil)
	case err == ErrAgain:
		c.block()
		l.wakeWaiters(c, false)
	default:
		q.drop(l)
		s.out.drop(l)
		c.queued.Store(0)
		c.outputDone(err)
	}
}

// noteUnsent publishes the number of bytes that wait for the socket.
func (c *Conn) noteUnsent() {
	if n := int64(c.unsent()); c.queued.Load() != n {
		c.queued.Store(n)
	}
	if c.pacing.Load() != unpaced && c.Pending() == 0 {
		c.endPacing()
	}
	if c.blocked || c.charged != 0 {
		c.charge(c.queued.Load() &^ (behindMin - 1))
	}
}

// unsent returns the number of bytes that the owner has queued, encrypted or
// not.
func (c *Conn) unsent() int {
	if c.tls != nil {
		_, n := c.tls.waiting()
		return c.out.bytes + n
	}
	return c.out.bytes
}

// seal takes bytes from the front of q, puts them into frames, encrypts them, or both,
// depending on the connection, until enough bytes wait for the socket.
func (s *secure) seal(l *Loop, q *Queue) error {
	ahead := s.c.sealLimit()
	if s.frames != nil {
		s.frame(l, q, ahead)
		if s.conn == nil {
			return nil
		}
		q = s.frames.out
	}
	for !q.empty() && s.out.bytes < ahead {
		b := q.segs[q.head].b
		switch {
		case len(b) >= recordMax:
			b = b[:min(len(b)/recordMax*recordMax, sealAhead)]
		case q.head+1 < len(q.segs):
			// Small pieces share a record.
			b = q.gather(l.gatherBuffer())
		}
		b = b[:min(len(b), ahead)]
		if _, err := s.conn.Write(b); err != nil {
			return err
		}
		q.sent(l, len(b))
	}
	return nil
}

func (l *Loop) gatherBuffer() []byte {
	if l.tls.gather == nil {
		l.tls.gather = make([]byte, 0, recordMax)
	}
	return l.tls.gather
}

// gather copies from the front of the queue until dst is full.
func (q *Queue) gather(dst []byte) []byte {
	for i := q.head; i < len(q.segs) && len(dst) < cap(dst); i++ {
		b := q.segs[i].b
		dst = append(dst, b[:min(len(b), cap(dst)-len(dst))]...)
	}
	return dst
}
