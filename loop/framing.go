package loop

import "io"

// Framing turns the bytes of a connection's handler into frames and back. It lies between
// the handler and the socket, or between the handler and TLS:
//
//	socket ─▶ (TLS) ─▶ Framing.Read ─▶ Handler.Data
//	socket ◀─ (TLS) ◀─ Framing.Next ◀─ Conn.out
//
// All calls come from the connection's loop.
type Framing interface {
	// From sets the source of raw bytes. It returns a temporary error when no more are
	// there now.
	From(source io.Reader)
	// Read returns what is in the frames. It passes on the temporary error of the source.
	// Any other error closes the connection.
	Read(p []byte) (int, error)
	// Answers returns whole frames that answer what was read. They are borrowed.
	Answers() []byte
	// Next begins a frame for the first n of the bytes that wait. Its header is appended to
	// dst. If packs is set, Pack makes the frame instead.
	Next(dst []byte, waiting int) (head []byte, n int, packs bool)
	// Pack appends a whole frame with what b becomes in it.
	Pack(dst, b []byte) []byte
	// Last returns what is sent last before the connection closes because of err.
	Last(err error) []byte
	// Free is called when the connection has closed.
	Free()
	// Kept returns the bytes of input that wait for the rest of their frame or message.
	Kept() int
}

// framing is the state of a Framing. Owned by the loop.
type framing struct {
	Framing
	out  *Queue // frames that TLS has not sealed yet; nil without TLS
	last bool   // the last frame is made
}

// frameScratch is what the connections with frames share on a loop.
type frameScratch struct{ head, plain, packed []byte }

// StartFraming puts f between the handler and the socket, or TLS: what is queued already is
// sent as it is, what follows is put into frames. The handler must have taken all of its
// input. Owner only, once, and before any other loop may queue for the connection. TLS
// cannot start later.
func (c *Conn) StartFraming(f Framing) {
	l := c.loop
	s := c.tls
	if c.closing {
		return
	}
	if s == nil {
		if !c.takeBaton() {
			c.Abort(errUpgrade)
			return
		}
		s = &secure{c: c, open: true}
		s.wire.s = s
		s.out.conn = c
		c.tls = s
	}
	s.frames = &framing{Framing: f}
	if s.conn != nil {
		s.frames.out = new(Queue)
	}
	s.adopt(l, s.below(), &c.out)
	if s.conn != nil {
		f.From(s.conn)
	} else {
		f.From(&s.wire)
	}
	l.markDirty(c)
}

// ReadOn reads the frames once more soon, although nothing may come from the socket: the Framing has bytes already.
// Owner only.
func (c *Conn) ReadOn() {
	if !c.aside && !c.closing {
		c.aside = true
		c.loop.queueAside(c)
	}
}

// SetHandler replaces the handler, which is not called any more. Owner only.
func (c *Conn) SetHandler(h Handler) { c.h = h }

// below returns where frames go: to the socket, or first to TLS.
func (s *secure) below() *Queue {
	if s.conn != nil {
		return s.frames.out
	}
	return &s.out
}

// source returns where the handler's bytes come from.
func (s *secure) source() io.Reader {
	if s.frames != nil {
		return s.frames
	}
	return s.conn
}

// answer queues the frames that answer what was read.
func (s *secure) answer(l *Loop) {
	if s.frames != nil {
		if b := s.frames.Answers(); len(b) > 0 {
			s.below().append(l, b)
		}
	}
}

// frame puts what is queued in q into frames, as much of it as is written soon, and packs no
// more than the turn has time for.
func (s *secure) frame(l *Loop, q *Queue, ahead int) {
	to := s.below()
	t := &l.frames
	for !q.empty() && to.bytes < ahead {
		if q.bytes == 0 { // room that a writer has reserved and not used
			q.sent(l, 0)
			return
		}
		head, n, packs := s.frames.Next(t.head[:0], min(q.bytes, ahead))
		t.head = head
		if !packs {
			to.append(l, head)
			q.pass(l, to, n)
			continue
		}
		if cap(t.plain) < n {
			t.plain = make([]byte, 0, n)
		}
		t.packed = s.frames.Pack(t.packed[:0], q.gather(t.plain[:0:n]))
		to.append(l, t.packed)
		l.turn.cost += packCost * n
		q.sent(l, n)
		if l.full() {
			return
		}
	}
}

// packCost is the cost of packing a byte, in bytes whose writing takes as long.
const packCost = 16

// sayLast makes the frame that goes out last. It returns false if that was made before.
func (s *secure) sayLast(l *Loop) bool {
	if s.frames == nil || s.frames.last {
		return false
	}
	s.frames.last = true
	s.below().append(l, s.frames.Last(s.c.ending.err))
	return true
}

// waiting returns the bytes between the handler's queue and the socket.
func (s *secure) waiting() (segments, bytes int) {
	segments, bytes = len(s.out.segs)-s.out.head, s.out.bytes
	if f := s.frames; f != nil && f.out != nil {
		segments = segments + len(f.out.segs) - f.out.head
		bytes += f.out.bytes
	}
	return segments, bytes
}

// keep makes what was lent to the connection its own, see Queue.keep.
func (s *secure) keep(l *Loop) {
	if s.out.lent > 0 {
		s.out.keep(l)
	}
	if s.frames != nil && s.frames.out != nil && s.frames.out.lent > 0 {
		s.frames.out.keep(l)
	}
}

// pass moves the first n bytes of q to the tail of to.
func (q *Queue) pass(l *Loop, to *Queue, n int) {
	q.bytes -= n
	to.bytes += n
	for n > 0 {
		s := &q.segs[q.head]
		part := *s
		if n < len(s.b) {
			part.b, s.b = s.b[:n], s.b[n:]
			switch {
			case s.ck != nil:
				s.ck.segs++
			case s.sh != nil:
				s.sh.Retain()
			default:
				to.lent++
			}
			to.push(l, part)
			return
		}
		if s.ck == nil && s.sh == nil {
			q.lent--
			to.lent++
		}
		if q.tail == s.ck {
			q.tail = nil // to frees it
		}
		to.push(l, part)
		n -= len(part.b)
		*s = seg{}
		q.head++
	}
	if q.empty() {
		q.reset(l)
	}
}
