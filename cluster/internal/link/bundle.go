package link

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/cluster/internal/bundle"
	"peregrine/codec"
	"peregrine/internal/delivery"
	"peregrine/loop"
)

// Bundle gives a link further connections for its messages. Each of them is a Link that has neither interest nor pings, and that the
// registry does not know. Package bundle has the rules of order.
//
//	forming ─ all connections are there ─▶ started ─ any connection ends ─▶ ended, with the link
//	   └─ a connection ends or is missing ─▶ ended; the link goes on alone
type Bundle struct {
	control  *Link
	sender   *bundle.Sender
	receiver *bundle.Receiver
	failed   func()
	// Copies of the link's fields, for other loops.
	account   *delivery.Account // nil: the lines name their accounts
	onMessage func(l *Link, acc *delivery.Account, f *codec.LinkFrame, sh *loop.Shared) bool

	mu    sync.Mutex // guards the next two
	state bundleState
	data  []*Link // nil where one is missing; it does not change after the start

	// Owned by the loop of control.
	spare    []byte
	complete uint64 // newest number for bundle.Receiver.Complete
	told     bool   // the receiver has that number
	timer    loop.Timer
	written  []uint32 // at the last keepAlive, by each data connection and then by control
}

type bundleState uint8

const (
	forming bundleState = iota
	started
	over
)

// spareMax is the memory for lines, in bytes, that a bundle keeps.
const spareMax = 16 << 10

// NewBundle prepares a ready link for so many data connections, and replaces a bundle that is still forming. It returns nil if a bundle has
// started. failed runs on the link's loop if this bundle ends before its start. NewBundle runs on the link's loop.
func (l *Link) NewBundle(conns int, failed func()) *Bundle {
	if l.started.Load() != nil {
		return nil
	}
	if l.bundle != nil {
		l.bundle.Fail()
	}
	b := &Bundle{control: l, failed: failed, onMessage: l.OnMessage, data: make([]*Link, conns), told: true}
	if l.parser.OneAccount {
		b.account = l.last
	}
	flush := b.flush
	b.sender = bundle.NewSender(len(l.Registry.rechecks()), conns, func() { l.Dispatcher.Loop.Post(flush) })
	b.receiver = bundle.NewReceiver(conns, b.wake)
	l.bundle = b
	return b
}

// Add makes l the data connection with an index, and d its dialect. If the place is not free, ok is false and nothing has changed. full
// is set for the last connection. Add runs on the loop of l.
func (b *Bundle) Add(index int, l *Link, d Dialect) (ok, full bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.state != forming || index < 0 || index >= len(b.data) || b.data[index] != nil {
		return false, false
	}
	b.data[index] = l
	l.bundle = b
	l.index = index
	l.dialect = d
	l.ready = true
	l.Neighbour = b.control.Neighbour
	l.OnMessage = b.onMessage
	l.OnInterest = func(l *Link, _ *codec.LinkFrame) bool {
		l.Close(ProtocolViolation)
		return true
	}
	if b.account != nil {
		l.BelongTo(b.account)
	}
	return true, !slices.Contains(b.data, nil)
}

// Start moves the messages of the link to the data connections. The other server must have added all of them; it starts when it gets
// the first mark. Start returns false if a connection is missing or has ended. It runs on the link's loop.
func (b *Bundle) Start() bool {
	l := b.control
	b.mu.Lock()
	ok := b.state == forming && !slices.Contains(b.data, nil) && !l.closing
	if ok {
		b.state = started
	}
	b.mu.Unlock()
	if !ok {
		return false
	}
	b.sender.AvoidOwners(func(conn int) int { return b.data[conn].Dispatcher.Index })
	l.Registry.setStarted(b, true)
	l.started.Store(b)
	// Loops may have output for the link itself in their present turns. It is ahead of this call in the mailbox.
	l.Registry.AfterTurns(func() { l.Dispatcher.Loop.Post(b.sender.Open) })
	b.written = make([]uint32, len(b.data)+1)
	b.keepAlive()
	l.Noticef("%s uses %d connections for messages", l.Traits.Name, len(b.data))
	return true
}

// keepAliveInterval is half the longest time without output on a connection of a bundle.
const keepAliveInterval = time.Second

// keepAlive writes a filler to each connection that has had no output since the last call. A proxy may close an idle connection, and
// that would end the busy ones too. keepAlive runs on the link's loop until the link ends.
func (b *Bundle) keepAlive() {
	for i := range b.written {
		l := b.control
		if i < len(b.data) {
			l = b.data[i]
		}
		written, _, _ := l.Conn.Progress()
		if written == b.written[i] && l.Conn.Pending() == 0 {
			l.Dispatcher.Loop.Post(func() {
				if !l.closing {
					l.fill()
				}
			})
		}
		b.written[i] = written
	}
	b.control.Dispatcher.Loop.AfterFunc(&b.timer, keepAliveInterval, b.keepAlive)
}

// Fail ends a bundle that is forming. It returns false if the bundle has started or ended. Any goroutine may call it.
func (b *Bundle) Fail() bool {
	b.mu.Lock()
	fails := b.state == forming
	if fails {
		b.state = over
	}
	b.mu.Unlock()
	if fails {
		b.each(func(l *Link) { l.Close(ClientClosed) }, b.failed)
	}
	return fails
}

// each calls f for each data connection on its loop. When these loops have flushed, done runs on the loop of the link.
func (b *Bundle) each(f func(l *Link), done func()) {
	b.mu.Lock()
	all := slices.Clone(b.data)
	b.mu.Unlock()
	tasks := NewBarrier(func() {
		if !b.control.Dispatcher.Loop.Post(done) {
			done() // all loops have stopped
		}
	})
	for _, l := range all {
		if l != nil {
			tasks.Post(l.Dispatcher.Loop, func(end func()) {
				f(l)
				l.Dispatcher.Loop.AfterFlush(end)
			})
		}
	}
	tasks.End()
}

// EachDataConn calls f for each data connection of the link, on the loop of that connection. It runs on the link's loop.
func (l *Link) EachDataConn(f func(data *Link)) {
	if l.bundle != nil {
		l.bundle.each(f, func() {})
	}
}

// controls reports whether l is the control connection of a bundle. It runs on the link's loop.
func (l *Link) controls() bool { return l.bundle != nil && l.bundle.control == l }

// dataConns returns the connections that have the messages of the link, if it has a bundle. Any goroutine may call it.
func (l *Link) dataConns() []*Link {
	if b := l.started.Load(); b != nil {
		return b.data
	}
	return nil
}

// Pending returns the bytes that wait for the connections of the link. Any goroutine may call it.
func (l *Link) Pending() int64 {
	n := l.Conn.Pending()
	for _, data := range l.dataConns() {
		n += data.Conn.Pending()
	}
	return n
}

// To returns the connection for a message that the loop of d queues next.
func (l *Link) To(d *delivery.Dispatcher) *loop.Conn {
	if b := l.started.Load(); b != nil {
		return b.to(d)
	}
	return l.Conn
}

func (b *Bundle) to(d *delivery.Dispatcher) *loop.Conn {
	index, after := b.sender.Message(d.Index)
	c := b.data[index].Conn
	if after != 0 {
		queueMark(d.Loop, c, after)
	}
	return c
}

func queueMark(on *loop.Loop, c *loop.Conn, after uint64) {
	if q := on.Queue(c, bundle.MarkBytes); q != nil {
		on.Commit(q, bundle.Mark{Number: after}.Append(on.Reserve(q, bundle.MarkBytes)))
	}
}

// Send queues lines that the other server handles after the earlier messages and before the later ones. It runs on the link's loop.
func (l *Link) Send(lines []byte) {
	if b := l.started.Load(); b != nil {
		b.sender.Barrier(bundle.All, lines)
		return
	}
	l.Origin.Send(lines)
}

// queueInterest queues a line of at most size bytes on the caller's loop. It returns false if the link is closed.
func (l *Link) queueInterest(on *loop.Loop, size int, appendLine func(dst []byte) []byte) bool {
	q := on.Queue(l.Conn, size) // a backlog slows the subscriber down, with a bundle too
	if q == nil {
		return false
	}
	if b := l.started.Load(); b != nil {
		b.sender.Line(appendLine)
	} else {
		on.Commit(q, appendLine(on.Reserve(q, size)))
	}
	return true
}

// flush passes the lines of the sender to the connections. It runs on the link's loop.
func (b *Bundle) flush() {
	lines, conns, after := b.sender.Take(b.spare)
	if lines == nil {
		return
	}
	b.control.Origin.Send(lines)
	own := b.control.Dispatcher.Loop
	for i, l := range b.data {
		switch {
		case !conns.Has(i):
		case l.Dispatcher.Loop == own: // messages from before the barrier may still be in the mailbox
			own.Post(func() { queueMark(own, l.Conn, after) })
		default:
			queueMark(own, l.Conn, after)
		}
	}
	b.spare = lines
	if cap(lines) > spareMax {
		b.spare = nil
	}
}

// takeMark handles the mark at the start of in. It returns 0 if the mark is incomplete, or if the connection has to wait there. The
// unread mark also keeps the end of the connection from overtaking it.
func (l *Link) takeMark(in []byte) (n int) {
	if len(in) < bundle.MarkBytes {
		return 0
	}
	b := l.bundle
	m := bundle.ParseMark(in)
	own := l.Dispatcher.Loop
	switch {
	case l != b.control && !b.receiver.Passes(m):
		l.Hold()
		own.AfterFlush(func() { b.receiver.Wait(l.index, m) })
		return 0
	case l != b.control:
		if rtt := b.control.RTT.Load(); rtt != l.RTT.Load() { // each PING leads to a mark
			l.RTT.Store(rtt)
			l.adapt(time.Duration(rtt))
		}
	case l.started.Load() == nil && !b.Start():
		l.Close(ReadError)
	case m.Conns == 0:
		b.complete = m.Number
		if b.told {
			b.told = false
			own.AfterFlush(b.tellComplete)
		}
	case !b.receiver.Drained(m):
		l.Hold()
		own.AfterFlush(func() { b.receiver.WaitControl(m) })
		return 0
	}
	return bundle.MarkBytes
}

func (b *Bundle) tellComplete() {
	b.told = true
	b.receiver.Complete(b.complete)
}

// wake ends the wait of a connection.
func (b *Bundle) wake(conn int) {
	l := b.control
	if conn != bundle.Control {
		l = b.data[conn]
	}
	l.Dispatcher.Loop.Post(l.Release)
}

// moves calls done on the link's loop. It tells whether a data connection has recently had bytes on its line.
func (b *Bundle) moves(within time.Duration, done func(moves bool)) {
	var moves atomic.Bool
	b.each(func(l *Link) {
		if !l.closing && (l.Conn.Heard(within) || l.Conn.Sending(within)) {
			moves.Store(true)
		}
	}, func() { done(moves.Load()) })
}

// lost is called when a data connection has ended.
func (b *Bundle) lost(why Reason) {
	l := b.control
	if !b.Fail() {
		l.Dispatcher.Loop.Post(func() {
			if l.started.Load() == b && !l.closing {
				b.flush()
				l.closing = true // without the last barrier of Close, which could not be passed
				l.Conn.Close(why)
			}
		})
	}
}

// end is called when the link has ended. It calls done on the link's loop when no further message of the other server is delivered.
func (b *Bundle) end(why Reason, done func()) {
	b.mu.Lock()
	b.state = over
	b.mu.Unlock()
	b.control.Registry.setStarted(b, false)
	b.control.Dispatcher.Loop.Cancel(&b.timer)
	// The marks of this turn must be ahead of the closes.
	own := b.control.Dispatcher.Loop
	own.AfterFlush(func() { b.each(func(l *Link) { l.Close(why) }, done) })
}

// setStarted adds a bundle to those that Drain knows, or removes it.
func (s *Registry) setStarted(b *Bundle, is bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []*Bundle
	if old := s.bundles.Load(); old != nil {
		all = slices.DeleteFunc(slices.Clone(*old), func(other *Bundle) bool { return other == b })
	}
	if is {
		all = append(all, b)
	}
	s.bundles.Store(&all)
}

// Drain is called on the loop of d when a publisher leaves that loop, and may go on at another one. On all routes, the
// messages of this loop so far then precede later messages of any loop.
func (s *Registry) Drain(d *delivery.Dispatcher) {
	all := s.bundles.Load()
	if all == nil {
		return
	}
	for _, b := range *all {
		b.sender.Drain(d.Index)
	}
	s.drainAfterFlush(d, func() {})
}

// drainAfterFlush waits until the loop of d has flushed its messages, and puts them ahead of later ones. It then calls done, which
// must not queue output. A posted function would be too early, because a loop can leave its output to a later turn.
func (s *Registry) drainAfterFlush(d *delivery.Dispatcher, done func()) {
	d.Loop.AfterFlush(func() {
		if all := s.bundles.Load(); all != nil {
			for _, b := range *all {
				b.sender.DrainFlushed(d.Index)
			}
		}
		done()
	})
}

// Drain is Registry.Drain for protocols, which know only the delivery.Ledger of an account.
func (table *InterestTable) Drain(d *delivery.Dispatcher) { table.registry.Drain(d) }

// DrainAfterFlush calls done when all messages of the loop of d so far precede later messages of any loop. It runs on that loop, and
// so does done, which must not queue output.
func (table *InterestTable) DrainAfterFlush(d *delivery.Dispatcher, done func()) {
	table.registry.drainAfterFlush(d, done)
}

// Undrained reports whether Drain has anything to do on the loop of d.
func (table *InterestTable) Undrained(d *delivery.Dispatcher) bool {
	all := table.registry.bundles.Load()
	return all != nil && slices.ContainsFunc(*all, func(b *Bundle) bool { return b.sender.Undrained(d.Index) })
}
