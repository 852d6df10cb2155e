package loop

import "time"

// Write is one write of a batch.
type Write struct {
	FD  int
	IOV [][]byte // borrowed until WriteBatch returns; at most BatchPieces
	N   int      // the result: the number of bytes that the socket took
}

// BatchWriter is implemented by engines that write to many sockets for less than the cost
// of as many calls of Write.
type BatchWriter interface {
	// WriteBatch writes what each socket takes now; w has at most BatchMax elements. It
	// returns no errors, because the next Write to the same socket does.
	WriteBatch(w []Write)
	// More reports whether the present event is one of several that have come together,
	// and not the last. The loop may then leave its output to a later one of them, or to
	// Events.EndEvents, so that the output of all is one batch.
	More() bool
}

const (
	// BatchMax is the number of writes in the largest batch, BatchPieces the number of
	// pieces in the largest write.
	BatchMax    = 64
	BatchPieces = 8
	// togetherMin is the number of queues from which a batch costs less than single
	// writes, as measured.
	togetherMin = 4
	// joinTime limits how long the output of an event waits for that of others.
	joinTime = 50 * time.Microsecond
	// asideTime is the same limit for the output of expensive input, which is handled in
	// several turns. Each of these turns adds a few bytes for each receiver, and small writes
	// cost more than the rest of the work.
	asideTime = 10 * time.Millisecond
)

// together writes the fronts of small queues in batches. The loop has the batons of their
// connections.
type together struct {
	engine BatchWriter // nil if the engine has no batches
	events joiner      // nil if the engine reports events one by one
	least  int         // smaller batches do not pay
	joined bool        // output of earlier events waits
	since  int64       // loop time of the first of them
	output int         // its bytes
	writes []Write
	queues []*Queue
	iovs   [][]byte
}

// joiner is the part of BatchWriter that is useful without batches too.
type joiner interface{ More() bool }

func (t *together) more() bool { return t.events != nil && t.events.More() }

// add puts the front of q into the batch, and writes the batch if it is full.
func (t *together) add(l *Loop, q *Queue) {
	if t.writes == nil {
		t.writes = make([]Write, 0, BatchMax)
		t.queues = make([]*Queue, 0, BatchMax)
		t.iovs = make([][]byte, BatchMax*BatchPieces)
	}
	at := len(t.writes) * BatchPieces
	iov, size := q.piece(t.iovs[at:at:at+BatchPieces], quietMax)
	if !q.conn.takesAll(size) {
		clear(iov)
		return
	}
	t.writes, t.queues = append(t.writes, Write{FD: q.conn.fd, IOV: iov}), append(t.queues, q)
	if len(t.writes) == BatchMax {
		t.write(l)
	}
}

// pays reports whether n queues are written together.
func (t *together) pays(n int) bool { return t.engine != nil && n >= t.least }

// write writes the batch. Bytes that a socket does not take stay at the front of their
// queue.
func (t *together) write(l *Loop) {
	if len(t.writes) == 0 {
		return
	}
	t.engine.WriteBatch(t.writes)
	for i, q := range t.queues {
		t.queues[i] = nil
		n := t.writes[i].N
		q.conn.socket.Wrote(n)
		l.turn.cost += n + callCost/togetherMin
		if n == 0 {
			continue
		}
		c := q.conn
		c.countWritten(n)
		if c.loop == l {
			c.sent += uint64(n)
		}
		if c.loop != l || n < q.bytes {
			c.progressAt.Store(l.turnAt)
		}
		q.sent(l, n)
	}
	clear(t.iovs[:len(t.writes)*BatchPieces])
	t.writes = t.writes[:0]
	t.queues = t.queues[:0]
}

// leaves reports whether the output of this turn waits for that of the next one. Input must
// not be borrowed, because the next turn has the same read buffer.
func (l *Loop) leaves() bool {
	t := &l.together
	limit, ring := l.joinLimit()
	if limit == 0 || l.lent > 0 || l.turn.mail || l.turn.postponed || len(l.unflushed)+len(l.flushed)+len(l.resumed) > 0 {
		return false
	}
	if !t.joined {
		t.joined = true
		t.since = l.turnAt
		t.output = 0
	}
	t.output += l.turn.output
	if l.turnAt-t.since >= int64(limit) {
		return false
	}
	if ring {
		l.ring()
	}
	return true
}

// joinLimit returns how long the output of this turn may wait, or 0. If ring is set, the
// loop must be woken, because it may have no other reason for another turn.
func (l *Loop) joinLimit() (limit time.Duration, ring bool) {
	c := l.current
	t := &l.together
	most := l.group.bounds.join
	switch {
	case c == nil:
		if t.joined && len(l.unread) > 0 && t.output < most {
			return asideTime, false
		}
	case c.tls != nil, c.pauses&pauseInbound != 0: // no turn follows while c waits for memory
	case (c.aside || (c.more && c.costly > 0)) && l.turn.output < most:
		// The next turn is that of Woken, which has time to write, or that of the next
		// read, which is probably as expensive.
		return time.Hour, !c.aside
	case l.turn.filled && c.bulk && l.turn.output < most && len(l.unread) == 0:
		// The last read of a flood has cut this frame in two. It leaves with the frames behind it, unless input that was set aside
		// would make it wait for asideTime.
		return joinTime, true
	case !c.aside && t.more() && len(l.dirty)+len(l.staged) < BatchMax:
		return joinTime, false
	}
	return 0, false
}

// EndEvents implements Events.
func (l *Loop) EndEvents() {
	l.hangUps = 0
	if l.together.joined {
		l.flush()
		l.settle()
	}
}

// writeTogether writes small queues of the loop's own connections together. flushConn does
// the rest of the work for each.
func (l *Loop) writeTogether() {
	for _, c := range l.dirty {
		if l.full() {
			break
		}
		if !c.later && c.joins() {
			l.together.add(l, &c.out)
		}
	}
	l.together.write(l)
}

// joins reports whether the output of c can be written in a batch. If so, c has its baton.
func (c *Conn) joins() bool {
	return c.fd >= 0 && !c.out.withheld && c.tls == nil && !c.blocked && !c.out.empty() && c.out.bytes <= quietMax && c.takeBaton()
}

// writeBacklog writes the small queues at the front of the backlog together, if that pays. It
// returns the number of connections for which flushConn does the rest of the work, at least 1.
func (l *Loop) writeBacklog(conns []*Conn) int {
	conns = conns[:min(len(conns), BatchMax)]
	n := 0
	for l.together.pays(len(conns)) && n < len(conns) && conns[n].joins() {
		n++
	}
	if !l.together.pays(n) {
		return 1
	}
	for _, c := range conns[:n] {
		l.together.add(l, &c.out)
	}
	l.together.write(l)
	return n
}

// writeDirectTogether does the same for queues of other loops' connections, whose batons
// this loop has taken. writeDirect does the rest of the work for each.
func (l *Loop) writeDirectTogether(queues []*Queue) {
	for _, q := range queues {
		if !q.conn.gone.Load() && q.bytes <= quietMax {
			l.together.add(l, q)
		}
	}
	l.together.write(l)
}
