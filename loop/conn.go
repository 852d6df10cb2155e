package loop

import (
	"errors"
	"sync/atomic"
	"time"

	"peregrine/internal/base/machine/sockets"
	"peregrine/internal/base/memory"
)

// These are the reasons for which the loop itself closes a connection. Other
// reasons come from the socket or from the caller of Close.
var (
	ErrPendingExceeded = errors.New("loop: outbound queue over its limit")
	ErrMemoryExceeded  = errors.New("loop: all outbound queues together over their limit")
	ErrWriteDeadline   = errors.New("loop: write deadline exceeded")
	ErrStopped         = errors.New("loop: stopped")
)

// Handler processes the bytes of a connection; package server implements it.
// The connection's loop makes all calls.
type Handler interface {
	// Data parses b, which is borrowed. It returns consumed ≤ len(b); the rest
	// is offered again, followed by more bytes. need is the length of the
	// incomplete frame that starts at b[consumed], or 0 if it is unknown. The
	// loop reads a large frame directly into a buffer of its own. If b is such
	// a buffer, sh holds it, and parts of b may be queued by reference;
	// otherwise sh is nil.
	Data(c *Conn, b []byte, sh *Shared) (consumed, need int)
	// Closed is the last call. err is io.EOF if the peer closed the connection,
	// else one of the loop's errors, the argument of Close, or the socket's
	// error. Closed may run inside a call of Data or of Loop.Queue for this
	// connection.
	Closed(c *Conn, err error)
}

// Lagging is implemented by handlers of connections with Limits.RetryWrites.
type Lagging interface {
	// Late reports that the socket took some of the queued bytes within the write
	// deadline, but not all. Conn.Backlog returns the rest. Late is called again
	// after each further deadline until Recovered is called.
	Late(c *Conn)
	// Recovered reports that the socket has taken all bytes that were queued at the
	// last call of Late, and all that were queued since.
	Recovered(c *Conn, l Lag)
}

// Lag describes a late write.
type Lag struct {
	Took          time.Duration // time since the last call of Late
	Pieces, Bytes int           // queued at that call
}

// Limits hold the limits of one connection. Only its loop may change them.
type Limits struct {
	// PendingMax bounds the bytes that wait for the socket, except as Loop.Pace says. 0: no limit.
	PendingMax int64
	// StallSoft is the backlog, in bytes, from which producers are slowed while
	// the socket takes bytes. From StallHard on they are slowed in any case. 0:
	// never.
	StallSoft, StallHard int64
	// WriteDeadline is the time for which bytes may wait for a full socket.
	WriteDeadline time.Duration
	// RetryWrites gives a connection that misses its write deadline a new one,
	// as long as its socket takes some bytes. If the handler implements
	// Lagging, it is informed.
	RetryWrites bool
	// NeverStalled is for links between servers: the connection is still read when
	// one of its receivers is over its threshold.
	NeverStalled bool
	// Bounded promises that the handler keeps the queue short while Group.Scarce is true. The connection is never closed for
	// the common limit.
	Bounded bool
}

// These are the states of a baton, the right to write to the socket.
const (
	batonFree   uint32 = iota
	batonHeld          // the owner or another loop has it
	batonWanted        // another loop has it, and must pass it to the owner
)

// Conn is one connection.
type Conn struct {
	// Fixed at open, readable anywhere.
	id     uint64
	loop   *Loop
	slot   uint32
	fd     int
	socket *sockets.Socket // nil without a hard memory limit

	// Shared between loops.
	baton      atomic.Uint32
	inflight   atomic.Int32 // items for this connection that are on the way to its loop
	flying     atomic.Int64 // bytes in these items
	queued     atomic.Int64 // bytes in out, updated by the owner
	progressAt atomic.Int64 // loop time at which the socket last took bytes
	fullSince  atomic.Int64 // loop time at which the socket has become full; 0: it is not
	limit      atomic.Pointer[Limits]
	gone       atomic.Bool   // draining, closing or closed, so nothing can be queued any more
	pacing     atomic.Uint32 // see Pace
	outMsgs    atomic.Int64
	outBytes   atomic.Int64
	wireOut    atomic.Uint32 // see Progress
	wireIn     atomic.Uint32
	onWrite    atomic.Pointer[func()] // see OnNextWrite

	// Owned by the loop.
	h        Handler
	partial  *chunk  // the received part of an incomplete frame
	bulk     bool    // most bytes of the last read went to sockets without a copy
	huge     int32   // length of the last frame if it was read into fill and had hugeMin bytes or more, else 0
	fill     *Shared // a large frame that is being read; its first filled bytes have arrived
	filled   int
	fillNeed int
	claim    claim // for fill, see inbound.go
	out      Queue
	holding  bool // this loop has the baton for out
	dirty    bool
	later    bool   // it is in the backlog
	aside    bool   // partial is input for which no turn had time yet
	costly   uint8  // reads are 1/2^costly of their usual size
	more     bool   // the last read was as large as it could be
	owed     int    // the backlog's count of its bytes
	blocked  bool   // waiting for Writable
	sent     uint64 // bytes that the owner has written in all
	mark     uint64 // sent must exceed this before the write deadline
	heardAt  int64  // loop time of the last read that had bytes
	wait     waitState
	deadline Timer
	tls      *secure // nil: neither TLS nor frames
	pauses   uint8   // reasons for not reading it; 0: it is read
	inEngine bool
	closing  bool
	aborted  bool
	ending   *ending // nil until the connection drains or is closed
	stall    stallState
	waiters  []*Conn         // producers that wait for this queue to drain
	account  *memory.Account // see SetAccount
	charged  int64           // backlog that the account pays for
	retry    *Timer          // see awaitRoom
}

// ID returns a number that is unique in the group for the life of the process.
func (c *Conn) ID() uint64 { return c.id }

// Loop returns the loop that owns the connection.
func (c *Conn) Loop() *Loop { return c.loop }

// Pending returns the number of bytes that wait for the socket. It does not
// include bytes that another loop has staged in its current turn. Any goroutine
// may call it.
func (c *Conn) Pending() int64 { return c.queued.Load() + c.flying.Load() }

// Sent returns the numbers of messages and payload bytes that were queued for
// the connection. Any goroutine may call it.
func (c *Conn) Sent() (msgs, bytes int64) { return c.outMsgs.Load(), c.outBytes.Load() }

// Stalls returns the number of times that the connection was slowed as a
// producer. Any goroutine may call it.
func (c *Conn) Stalls() int64 { return c.stall.count.Load() }

// Backlog returns the numbers of segments and bytes that wait for the socket,
// or that waited when the connection was aborted. Only the owner may call it.
func (c *Conn) Backlog() (segments, bytes int) {
	if e := c.ending; e != nil {
		return e.segments, e.bytes
	}
	segments = len(c.out.segs) - c.out.head
	if c.tls != nil {
		n, _ := c.tls.waiting()
		segments += n
	}
	return segments, c.unsent()
}

// SetLimits replaces the limits. Only the owner may call it.
//
// l is shared, so it must not change afterwards.
func (c *Conn) SetLimits(l *Limits) { c.limit.Store(l) }

// Closing reports whether the handler gets no more input. Only the owner may call it.
func (c *Conn) Closing() bool { return c.closing }

// Gone reports whether the connection drains, is closing or is closed.
// Then nothing can be queued for it. Any goroutine may call it.
func (c *Conn) Gone() bool { return c.gone.Load() }

// These are the reasons for not reading a connection.
const (
	pauseStall   = 1 << iota // one of its receivers is slow
	pauseMailbox             // the mailbox of another loop is full
	pauseClosing
	pauseHandler // Conn.PauseReading
)

func (c *Conn) pause(why uint8) {
	if c.pauses == 0 && c.inEngine {
		if err := c.loop.engine.Pause(c.fd); err != nil {
			c.Abort(err)
			return
		}
	}
	c.pauses |= why
}

func (c *Conn) resume(why uint8) {
	if polled := c.unpause(why); polled && c.aside {
		c.loop.queueAside(c)
	}
}

// unpause removes one reason for not reading c, and reports whether it was the last one.
func (c *Conn) unpause(why uint8) (polled bool) {
	if c.pauses&why == 0 {
		return false
	}
	c.pauses &^= why
	if c.pauses != 0 {
		return false
	}
	if c.inEngine {
		if err := c.loop.engine.Resume(c.fd); err != nil {
			c.Abort(err)
		}
	}
	return true
}

// PauseReading stops or continues reading for the handler, which waits for
// something outside the loop. Bytes that Data does not consume meanwhile, at
// most one read, are kept and offered again when reading continues. Only the
// owner may call it.
func (c *Conn) PauseReading(on bool) {
	if on {
		c.pause(pauseHandler)
		return
	}
	if c.pauses&pauseHandler != 0 && (c.partial != nil || c.tls != nil) {
		c.loop.resumed = append(c.loop.resumed, c)
	}
	c.resume(pauseHandler)
}

// PeerState is the state of the peer's side of a connection.
type PeerState uint8

const (
	// PeerThere: the peer may send more.
	PeerThere PeerState = iota
	// PeerDone: the peer has closed its sending side. It may still read, or it may
	// have gone; in that case it answers the next bytes with a reset.
	PeerDone
	// PeerGone: the peer has reset the connection.
	PeerGone
)

// Peer returns the state of the peer's side. It is for connections that are not
// read; for others the next read shows the state. If the system cannot tell,
// Peer returns PeerThere. Only the owner may call it.
func (c *Conn) Peer() PeerState {
	if c.fd < 0 {
		return PeerGone
	}
	return peerState(c.fd)
}

// Close ends the connection when all queued bytes are written, or after
// lingerMax. Handler.Closed receives err. Repeated calls keep the first reason.
// Only the owner may call Close.
func (c *Conn) Close(err error) { c.startClose(err, true) }

// Abort ends the connection without writing the queued bytes. Only the owner
// may call it.
func (c *Conn) Abort(err error) { c.startClose(err, false) }

// lingerMax is the time within which a closing connection must accept its last
// bytes.
const lingerMax = 2 * time.Second

// ending is the state of a connection that is closing.
type ending struct {
	err             error
	segments, bytes int // what was queued when the close began
	fd              int // during Handler.Closed
	linger          Timer
}

// endWith records the reason for the end, unless there is one, and admits no more output.
func (c *Conn) endWith(err error) *ending {
	if c.ending == nil {
		e := &ending{err: err}
		e.segments, e.bytes = c.Backlog()
		c.ending = e
		c.gone.Store(true)
	}
	return c.ending
}

func (c *Conn) startClose(err error, flush bool) {
	if c.closing {
		if !flush && !c.aborted { // an abort after Close: the last bytes are not waited for any longer
			c.aborted = true
			c.out.drop(c.loop)
			c.loop.finishClose(c)
		}
		return
	}
	e := c.endWith(err)
	c.closing = true
	c.pause(pauseClosing)
	l := c.loop
	l.wakeWaiters(c, true)
	if !flush || c.out.empty() && c.tls == nil {
		c.aborted = !flush
		c.out.drop(l)
		l.finishClose(c)
		if c.fd < 0 || !flush {
			return
		}
		// Another loop is writing. It will give this loop the bytes that the socket does
		// not take.
	} else {
		l.markDirty(c)
	}
	l.AfterFunc(&e.linger, lingerMax, func() {
		c.aborted = true
		c.out.drop(c.loop)
		c.loop.finishClose(c)
	})
}

// finishClose closes the descriptor. If another loop is writing to it,
// finishClose does nothing; the itemFlush or itemRest from that loop calls it
// again.
func (l *Loop) finishClose(c *Conn) {
	if c.fd < 0 || !c.takeBaton() {
		return
	}
	fd := c.fd
	c.fd, c.ending.fd = -1, fd
	l.byFD.Delete(fd)
	if c.inEngine {
		_ = l.engine.Remove(fd)
		c.inEngine = false
	}
	// The handler cleans up before the descriptor is closed. So when the peer notices
	// the end, its subscriptions have ended and its place among the connections is
	// free.
	if c.h != nil {
		c.h.Closed(c, c.ending.err)
	}
	if !c.aborted {
		lastWords(fd)
	}
	c.socket.Close(c.aborted && c.ending.err != ErrStopped)
	closeFD(fd)
	if c.tls != nil {
		c.tls.shut(l)
	}
	for _, t := range []*Timer{&c.deadline, &c.ending.linger, &c.stall.timer} {
		l.Cancel(t)
	}
	c.dropPartial()
	if c.fill != nil {
		c.fill.Release()
		c.fill = nil
	}
	l.group.inbound.release(c)
	c.queued.Store(0)
	c.endPacing()
	c.charge(0)
	l.group.freeSlot(c.slot)
	l.live--
	l.occupancy.conns.Add(-1)
	if l.stopping && l.live == 0 {
		l.ring()
	}
}
