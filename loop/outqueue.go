package loop

import "unsafe"

// seg is a sequence of outbound bytes. It is a part of a chunk or of a shared
// payload. If ck and sh are nil, the bytes are borrowed until the turn ends.
type seg struct {
	b  []byte
	ck *chunk
	sh *Shared
}

// Queue collects outbound bytes in order. It has one owner at a time: the
// connection's loop, or, as staging, the loop that fills it.
type Queue struct {
	segs  []seg
	head  int    // segments before head are sent
	bytes int    // unsent
	lent  int    // number of borrowed segments
	tail  *chunk // the chunk for the next bytes, if it has room; several segments may be in it

	// Messages and payload bytes that were queued but not added to the
	// connection's counters yet. The goroutine that fills the queue sets them.
	Msgs, Payload int64

	conn     *Conn
	base     int // bytes of the connection in other queues, at the first use in this turn
	look     int // pending bytes from which the limits have to be checked
	class    int8
	withheld bool // see Loop.Part
	unfilled bool // it has a Template, so only the owner of conn can write it
}

// Behind reports whether many bytes already wait for the connection. Then a message
// for several receivers should be shared instead of copied once more.
func (q *Queue) Behind() bool { return q.base+q.bytes >= behindMin }

// behindMin is a backlog in bytes that receivers without delay rarely have.
const behindMin = 8 << 10

// FarBehind reports whether so many bytes wait for the connection that lending it more saves no copy.
func (q *Queue) FarBehind() bool { return q.base+q.bytes >= 2*writeMax }

// Gathers reports whether a piece of n bytes is copied together with its neighbours before it is encrypted.
func (q *Queue) Gathers(n int) bool {
	return n < recordMax && q.conn.tls != nil && q.conn.tls.conn != nil
}

// Len returns the unsent bytes.
func (q *Queue) Len() int { return q.bytes }

// Room returns how many bytes fit behind the last ones without another chunk.
func (q *Queue) Room() int {
	if q.tail == nil {
		return 0
	}
	return cap(q.tail.buf) - len(q.tail.buf)
}

func (q *Queue) empty() bool { return q.head == len(q.segs) }

// reserve returns room for n more bytes at the tail, as a slice of length 0.
// The caller appends its bytes and passes the result to commit.
func (q *Queue) reserve(l *Loop, n int) []byte {
	ck := q.tail
	if ck == nil || cap(ck.buf)-len(ck.buf) < n {
		ck = l.chunkFor(q, n)
		if i := len(q.segs) - 1; i >= q.head && q.segs[i].ck != nil && int(q.class) < chunkClasses-1 {
			// Two chunks in a row mean a flood, so the next one is larger. Lines between
			// references to payloads stay in small chunks.
			q.class++
		}
		q.tail = ck
	}
	if i := len(q.segs) - 1; i < q.head || q.segs[i].ck != ck {
		ck.segs++
		q.push(l, seg{b: ck.buf[len(ck.buf):], ck: ck})
	}
	return ck.buf[len(ck.buf):]
}

// commit adds b, which continues the slice from reserve.
func (q *Queue) commit(b []byte) {
	s := &q.segs[len(q.segs)-1]
	ck := s.ck
	lo := len(ck.buf)
	ck.buf = ck.buf[:lo+len(b)]
	s.b = ck.buf[lo-len(s.b) : lo+len(b)]
	q.bytes += len(b)
}

// appendPair copies head and tail to the tail of the queue, contiguously if
// they fit into a chunk. Most messages take this path.
func (q *Queue) appendPair(l *Loop, head string, tail []byte) {
	n := len(head) + len(tail)
	if i := len(q.segs) - 1; i >= q.head {
		s := &q.segs[i]
		if ck := s.ck; ck != nil && cap(ck.buf)-len(ck.buf) >= n {
			at := len(ck.buf)
			b := ck.buf[:at+n]
			copy(b[at:], head)
			copy(b[at+len(head):], tail)
			ck.buf = b
			s.b = s.b[:len(s.b)+n]
			q.bytes += n
			return
		}
	}
	if n <= chunkMax {
		q.commit(append(append(q.reserve(l, n), head...), tail...))
		return
	}
	q.commit(append(q.reserve(l, len(head)), head...))
	q.append(l, tail)
}

// appendRun copies head and the rest of each frame after skip bytes to the tail
// of the queue. It copies as many frames at a time as fit into a chunk.
func (q *Queue) appendRun(l *Loop, head, b []byte, frame, skip int) {
	each := len(head) + frame - skip
	if each > chunkMax {
		for ; len(b) > 0; b = b[frame:] {
			q.append(l, head)
			q.append(l, b[skip:frame])
		}
		return
	}
	for len(b) > 0 {
		room := 0
		if q.tail != nil {
			room = cap(q.tail.buf) - len(q.tail.buf)
		}
		if room < each {
			room = min(each*(len(b)/frame), chunkMax)
		}
		out := q.reserve(l, room)
		n := min(cap(out)/each, len(b)/frame)
		out = out[:n*each]
		q.commit(out)
		FillRun(out, head, b[:n*frame], frame, skip)
		b = b[n*frame:]
	}
}

// FillRun writes several messages to dst, which must have exactly their length.
// Each message consists of head and of a frame of b without its first skip bytes.
func FillRun(dst, head, b []byte, frame, skip int) {
	each := len(head) + frame - skip
	// Moves of a fixed size cost less than a call. The next message overwrites what they write too much.
	type half = [16]byte
	if h := len(head); h <= 32 && frame-skip <= 32 {
		var padded [32]byte
		copy(padded[:], head)
		for ; len(dst) >= 64 && len(b) >= skip+32; dst, b = dst[each:], b[frame:] {
			to, from := dst[h:h+32], b[skip:skip+32]
			*(*half)(dst), *(*half)(dst[16:]) = half(padded[:16]), half(padded[16:])
			*(*half)(to) = half(from)
			*(*half)(to[16:]) = half(from[16:])
		}
	}
	for ; len(b) > 0; dst, b = dst[each:], b[frame:] {
		copy(dst, head)
		copy(dst[len(head):], b[skip:frame])
	}
}

// append copies b to the tail.
func (q *Queue) append(l *Loop, b []byte) {
	for len(b) > 0 {
		n := min(len(b), chunkMax)
		q.commit(append(q.reserve(l, n), b[:n]...))
		b = b[n:]
	}
}

// appendShared queues b, a part of sh, by reference.
func (q *Queue) appendShared(l *Loop, sh *Shared, b []byte) {
	if i := len(q.segs) - 1; i >= q.head && q.segs[i].follows(sh, b) {
		s := &q.segs[i]
		s.b = s.b[:len(s.b)+len(b)]
		q.bytes += len(b)
		return
	}
	sh.Retain()
	q.push(l, seg{b: b, sh: sh})
	q.bytes += len(b)
}

// lend queues b without a copy. b is borrowed until the turn ends. Then keep
// copies the bytes that the socket has not taken.
func (q *Queue) lend(l *Loop, b []byte) {
	q.push(l, seg{b: b})
	q.bytes += len(b)
	q.lent++
}

// keep makes borrowed bytes the queue's own before the turn ends. It does not copy a large
// part of the read buffer: the queue gets a reference to that buffer, and the loop uses
// another one. Queues that have borrowed the same bytes share one copy.
func (q *Queue) keep(l *Loop) {
	// Borrowed segments are the newest ones, and the queue of a slow receiver may be very long.
	first, n := len(q.segs), 0 // n counts bytes in the read buffer
	for left := q.lent; left > 0; {
		first--
		if s := &q.segs[first]; s.ck == nil && s.sh == nil {
			if left--; l.wasRead(s.b) {
				n += len(s.b)
			}
		}
	}
	take := n > 0 && n >= l.group.keepMin
	for i := first; q.lent > 0; i++ {
		s := &q.segs[i]
		switch {
		case s.ck != nil || s.sh != nil:
			continue
		case take && l.wasRead(s.b):
			l.rbuf.Retain()
			l.rbufKept = true
			s.sh = l.rbuf
		default:
			s.sh, s.b = l.keepLent(s.b)
		}
		q.lent--
	}
}

// wasRead reports whether b is a part of the read buffer.
func (l *Loop) wasRead(b []byte) bool { return l.rbuf != nil && contains(l.rbuf.buf, b) }

// contains reports whether b begins in buffer.
func contains(buffer, b []byte) bool {
	at := uintptr(unsafe.Pointer(unsafe.SliceData(b))) - uintptr(unsafe.Pointer(unsafe.SliceData(buffer)))
	return at < uintptr(len(buffer))
}

// keepLent returns a copy of b with a reference to it. It finds an existing
// copy by the end of b, because a socket may have taken the beginning.
func (l *Loop) keepLent(b []byte) (*Shared, []byte) {
	end := &b[len(b)-1]
	sh := l.kept[end]
	if sh == nil || len(sh.buf) < len(b) {
		if sh != nil {
			sh.Release()
		}
		sh = NewShared(len(b))
		copy(sh.buf, b)
		if l.kept == nil {
			l.kept = make(map[*byte]*Shared)
		}
		l.kept[end] = sh
	}
	sh.Retain()
	return sh, sh.buf[len(sh.buf)-len(b):]
}

// endLoans forgets the copies of borrowed bytes, because the original bytes will
// change. It also releases a read buffer to which queues refer.
func (l *Loop) endLoans() {
	for end, sh := range l.kept {
		sh.Release()
		delete(l.kept, end)
	}
	if l.rbufKept {
		l.rbufKept = false
		countShared(l.rbuf, 1)
		l.rbuf.Release()
		l.rbuf = l.group.newReadBuffer()
	}
}

// take moves the segments of from to the tail. It copies a small first segment
// into the room that is left there, so that a slow stream of small messages
// does not need one chunk for each.
func (q *Queue) take(l *Loop, segs []seg) {
	if c := q.conn; c != nil && c.socket != nil && (c.blocked || c.later) && q.takeCompactly(l, segs) {
		return
	}
	var moved *chunk // of the last segment that was moved
	for i := range segs {
		s := segs[i]
		if s.unfilled() {
			if q.tail == moved { // later segments may lie behind that one in the chunk
				q.tail = nil
			}
			q.fill(l, &s)
			l.freeSeg(q, &segs[i])
			continue
		}
		if j := len(q.segs) - 1; s.sh != nil && j >= q.head && q.segs[j].follows(s.sh, s.b) {
			t := &q.segs[j]
			t.b = t.b[:len(t.b)+len(s.b)]
			q.bytes += len(s.b)
			l.freeSeg(q, &segs[i])
			continue
		}
		if s.ck != nil && len(s.b) <= chunkSizes[0] && !q.empty() {
			if t := q.segs[len(q.segs)-1].ck; t != nil && cap(t.buf)-len(t.buf) >= len(s.b) {
				q.commit(append(t.buf[len(t.buf):], s.b...))
				l.freeSeg(q, &segs[i])
				continue
			}
		}
		q.push(l, s)
		q.tail, moved = s.ck, s.ck
		q.bytes += len(s.b)
	}
}

// prepend puts segs, the rest of an incomplete write, at the front.
func (q *Queue) prepend(l *Loop, segs []seg) {
	n := 0
	for i := range segs {
		n += len(segs[i].b)
	}
	if q.head >= len(segs) {
		q.head -= len(segs)
		copy(q.segs[q.head:], segs)
	} else {
		if q.segs == nil {
			q.takeList(l)
		}
		rest := append([]seg(nil), q.segs[q.head:]...)
		q.setList(l, append(append(q.segs[:0], segs...), rest...))
		q.head = 0
	}
	q.bytes += n
}

// iov appends the unsent segments to dst, at most max of them.
func (q *Queue) iov(dst [][]byte, max int) [][]byte {
	for i := q.head; i < len(q.segs) && len(dst) < max; i++ {
		dst = append(dst, q.segs[i].b)
	}
	return dst
}

// piece is like iov for at most size bytes, and for as many segments as dst has
// room. It also returns the number of bytes.
func (q *Queue) piece(dst [][]byte, size int) ([][]byte, int) {
	left := size
	for i := q.head; i < len(q.segs) && len(dst) < cap(dst) && left > 0; i++ {
		b := q.segs[i].b
		b = b[:min(len(b), left)]
		left -= len(b)
		dst = append(dst, b)
	}
	return dst, size - left
}

// sent removes n bytes from the front and frees their memory.
func (q *Queue) sent(l *Loop, n int) {
	q.bytes -= n
	for q.head < len(q.segs) {
		s := &q.segs[q.head]
		if n < len(s.b) {
			s.b = s.b[n:]
			return
		}
		n -= len(s.b)
		l.freeSeg(q, s)
		q.head++
	}
	q.reset(l)
}

// drop frees everything unsent.
func (q *Queue) drop(l *Loop) {
	for i := q.head; i < len(q.segs); i++ {
		l.freeSeg(q, &q.segs[i])
	}
	q.bytes = 0
	q.reset(l)
}

// freeSeg releases the memory of a segment that is in q or was on its way to q.
func (l *Loop) freeSeg(q *Queue, s *seg) {
	if ck := s.ck; ck == nil {
		if s.sh != nil {
			s.sh.Release()
		} else {
			q.lent--
		}
	} else if ck.segs--; ck.segs == 0 {
		if q.tail == ck {
			q.tail = nil
		}
		l.chunks.put(ck)
	}
	*s = seg{}
}
