package loop

import "time"

// The cost of a turn is limited. If there is too much input or output for one turn,
// the rest waits until other connections have been served:
//
//	event ─▶ parse ─▶ Spent? ─yes─▶ the rest of the read waits in unread ──────┐
//	            │                                                              │
//	            ▼                                                              ▼
//	         flush: small queues first, then large ones ─▶ full? ─▶ backlog ─▶ Woken
//	                                                                           │
//	   a piece of the backlog, a piece of unread, the bell again ◀─────────────┘
//
// The bell makes the loop continue after the poller has returned new events. A
// request that arrives during a flood therefore waits for one turn and not for the
// end of the flood.
const (
	// parseTime limits how long a handler may continue in one turn. turnTime is the
	// time after which a turn begins no more writes.
	parseTime = 250 * time.Microsecond
	turnTime  = 300 * time.Microsecond
	// writeMax is the largest number of bytes in one write. It is large enough to send
	// everything that the largest read causes for one receiver in one call.
	writeMax = bulkReadSize + bulkReadSize/8
	// callCost is the cost of a system call, expressed as the number of bytes that
	// can be copied in the same time.
	callCost = 8 << 10
	// costFree is the cost up to which a turn in which a handler has run may write for another
	// turnTime. Most turns whose handler took long can write all of their output then.
	costFree = 128 << 10
	// callsFree is the cost of the first writes, for which the loop does not read the
	// clock. The others are timed one by one: a write to a receiver that does not read can
	// take the kernel as long as a hundred others.
	callsFree = 2 * callCost
	// stepsFree is the largest number of a handler's steps between two readings of the
	// clock. The loop reads it more often while steps are slow, also in the turns after
	// that. A full read of repeated lines has fewer steps and is never cut.
	stepsFree = 64
	// quietMax is the largest size, in bytes, of a queue that is written before
	// the larger ones.
	quietMax = 16 << 10
)

// bounds are limits that do not depend on the clock. Tests use smaller ones.
type bounds struct {
	cost  int // limit for the cost of a turn's writes
	steps int // limit for a handler's steps in a turn
	// load limits the output that waits for a loop, in its mailbox and in its
	// backlog. Above it, the loop stops reading the connections that cause the
	// output.
	load int64
	// join limits the output, in bytes, that expensive input leaves to its next turn.
	join int
}

var defaultBounds = bounds{cost: 4 << 20, steps: 1 << 16, load: 4 << 20, join: 128 << 10}

// budget contains the cost of the current turn. Owned by the loop.
type budget struct {
	cost      int   // bytes written, plus callCost for each call
	steps     int   // steps of handlers: frames and deliveries
	input     int   // bytes that handlers have consumed
	output    int   // bytes that handlers have queued
	largest   int   // bytes of the largest write
	look      int   // number of steps at which the clock is read next
	looked    int64 // loop time of the last reading
	spent     bool  // the handler was told to stop
	filled    bool  // the read has completed a frame in a buffer of its own
	due       bool  // the next write is made even if the turn is full
	mail      bool  // other loops have sent something
	postponed bool  // output was put into the backlog
}

// full reports whether the turn has written enough.
func (l *Loop) full() bool {
	switch cost := l.turn.cost; {
	case cost >= l.group.bounds.cost:
		return true
	case cost < callsFree:
		return false
	case cost < costFree && l.turn.steps > 0:
		return l.late()
	}
	return l.now()-l.turnAt >= int64(turnTime)
}

// late reports whether the turn must not begin another write, however little it has
// written.
func (l *Loop) late() bool { return l.now()-l.turnAt >= 2*int64(turnTime) }

// Overdue reports whether the turn has no time for more work. It is for steps that are
// too slow for Spent, because it reads the clock each time. Owner only.
func (l *Loop) Overdue() bool { return l.now()-l.turnAt >= int64(parseTime) }

// Spent reports whether a handler must stop because its connection has used its
// share of the turn. A handler calls it after each frame and returns from Data
// when it is true. The remaining bytes are passed to the handler again after other
// connections have been served. Owner only.
func (l *Loop) Spent() bool {
	t := &l.turn
	if t.steps++; t.steps < t.look {
		return false
	}
	now := l.now()
	if now-max(t.looked, l.turnAt) > int64(parseTime)/8 {
		l.gap = max(l.gap/4, 1)
	} else {
		l.gap = min(2*l.gap, stepsFree)
	}
	t.looked = now
	t.look = t.steps + l.gap
	if t.steps < l.group.bounds.steps {
		t.look = min(t.look, l.group.bounds.steps)
	}
	t.spent = t.spent || t.steps >= l.group.bounds.steps || now-l.turnAt >= int64(parseTime)
	return t.spent
}

// backlog contains the connections with output that did not fit into a turn, in
// the order in which they will be written. Each connection is in it at most
// once.
type backlog struct {
	conns []*Conn
	head  int
	owed  int // number of bytes of all connections
}

func (b *backlog) empty() bool { return b.head == len(b.conns) }

// postpone leaves the queued output of c to a later turn. c keeps its baton.
func (l *Loop) postpone(c *Conn) {
	b := &l.backlog
	if b.head > len(b.conns)/2 {
		n := copy(b.conns, b.conns[b.head:])
		clear(b.conns[n:])
		b.conns = b.conns[:n]
		b.head = 0
	}
	c.later = true
	b.conns = append(b.conns, c)
	l.owe(c)
}

// postponeFrom moves the connections of l.dirty, from index i on, to the backlog. They have got a wide fan-out of another loop,
// behind which the rest of this turn's output would wait.
func (l *Loop) postponeFrom(i int) {
	for _, c := range l.dirty[i:] {
		c.dirty = false
		if !c.later && !c.blocked {
			l.postpone(c)
		}
		l.flushConn(c)
	}
	clear(l.dirty[i:])
	l.dirty = l.dirty[:i]
}

// owe updates the number of bytes that the backlog counts for c, which must be
// in the backlog.
func (l *Loop) owe(c *Conn) {
	n := c.unsent()
	l.backlog.owed += n - c.owed
	c.owed = n
	l.turn.postponed = true
}

// catchUp writes from the backlog until the turn is full.
func (l *Loop) catchUp() {
	b := &l.backlog
	written := 0 // connections at the front whose output a batch has written
	for n := len(b.conns) - b.head; n > 0 && (written > 0 || !l.full()); n-- {
		if written == 0 {
			written = l.writeBacklog(b.conns[b.head:][:n])
		}
		written--
		c := b.conns[b.head]
		b.conns[b.head] = nil
		b.head++
		b.owed -= c.owed
		c.later = false
		c.owed = 0
		if c.out.withheld {
			continue // the last part puts it among the others again
		}
		l.turn.due = true // a socket that was full in the batch must be noticed
		l.flushConn(c)
		l.turn.due = false
	}
	l.relieve = true
}

// load returns the amount of output that waits for the loop: its bytes, and
// callCost for each receiving connection. Any goroutine.
func (l *Loop) load() int64 { return l.mailLoad.Load() + l.owed.Load() }

// settle ends a turn. It publishes the size of the backlog, stops reading a connection
// that has added too much to the backlog, and rings the bell if there is work left.
func (l *Loop) settle() {
	if owed := int64(l.backlog.owed); owed != l.owed.Load() {
		l.owed.Store(owed)
	}
	if l.turn.postponed && l.current != nil && l.load() >= l.group.bounds.load {
		l.starve(l.links[l.index], l.current)
	}
	if !l.backlog.empty() || len(l.unread) > 0 {
		l.ring()
	}
	if l.relieve && l.load() < l.group.bounds.load/2 {
		l.relieve = false
		l.feedOthers()
	}
}
