package loop

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/memory"
	"peregrine/internal/base/park"
	"peregrine/loop/internal/table"
)

const (
	// readBufferSize bounds one read, and so the work that one connection can
	// cause in a turn. bulkReadSize bounds a read if most bytes are passed on
	// unparsed.
	readBufferSize = 256 << 10
	bulkReadSize   = 512 << 10
	// partialMin is the least size up to which an incomplete frame is kept in
	// front of the next read. Config.PartialMax raises it.
	partialMin = 16 << 10
	// A frame of fillMin bytes or more is read into a buffer of its own if it
	// is incomplete. A peer must send bytes before it gets memory: beyond fillStep, the buffer has at most
	// fillGrowth times the bytes that have arrived, or twice those of the previous frame. So little of a frame is copied.
	fillMin = 8 << 10
	// After a frame of hugeMin bytes or more, the next read has only headReadSize bytes. The next frame is
	// probably as large, and all that this read takes of it has to be copied into its buffer.
	hugeMin      = readBufferSize / 2
	headReadSize = 4 << 10
	// readSizeMin is the minimum size of a read, however long the handler needs
	// for its bytes.
	readSizeMin = 8 << 10
	// slowReadMin is the same for input that causes less than slowOutput bytes in a turn.
	slowReadMin = 32 << 10
	slowOutput  = 32 << 10
	fillStep    = 512 << 10
	fillGrowth  = 32
	// iovMax is the number of pieces in one write. It suffices for writeMax bytes in payloads of 4 KiB with a line before each.
	iovMax = 2 * writeMax / (4 << 10)
)

// Loop is one event loop.
type Loop struct {
	group  *Group
	index  int
	engine Engine
	cpu    int // pinned to it; -1: not pinned

	// Local holds state of the handler for each loop. Only the owner may use
	// it.
	Local any

	// Any goroutine.
	mail       mailbox
	bell       atomic.Bool
	life       sync.RWMutex // held for writing while the engine is closed
	stopped    bool         // guarded by life
	starvers   atomic.Bool  // a link to this loop may be starved
	turns      atomic.Int64
	stalls     atomic.Int64
	stallNanos atomic.Int64
	mailLoad   atomic.Int64 // cost of the items in the mailbox, see load
	owed       atomic.Int64 // cost of the backlog at the end of the last turn
	wakeTimer  park.Timer
	occupancy  occupancy

	// Owned by the loop.
	turnAt    int64 // loop time at which the turn began
	turn      budget
	watch     watch
	backlog   backlog
	tasks     tasks
	gap       int   // steps between two readings of the clock, see Spent
	hangUps   int   // in the present round of events, see hangUp
	relieve   bool  // the load has fallen, so producers that wait for that may go on
	current   *Conn // the connection whose bytes are being parsed
	byFD      table.Table[*Conn]
	live      int
	rbuf      *Shared // buffer for reads; the loop holds one reference
	rbufKept  bool    // queues refer to parts of rbuf
	lent      int     // borrowed bytes in queues since the last read
	chunks    chunkStore
	segSpare  [][]seg
	segRoom   int                 // segments for which segSpare has room
	segGrown  uint8               // counts the lists of segments that were made
	growing   []*Queue            // queues whose lists of segments a task will grow
	kept      map[*byte]*Shared   // copies of bytes borrowed in this turn, by the address of their last byte
	stages    table.Table[*Queue] // buffered output for connections of other loops, by slot
	staged    []*Queue
	direct    []*Queue // buffered queues whose batons this loop has taken
	stageFree []*Queue
	dirty     []*Conn
	bulky     []*Conn // connections in dirty with much to write
	links     []*link
	linksOpen []*link
	wakers    wakers
	starving  []*Conn
	unread    []*Conn  // connections whose input was set aside
	resumed   []*Conn  // connections with input that was kept while their handler waited
	unflushed []func() // see BeforeFlush
	flushed   []func() // see AfterFlush
	stallOn   *Conn
	stallFor  time.Duration
	iovs      [][]byte
	page      page
	parts     parts
	tls       tlsScratch
	frames    frameScratch
	together  together
	fine      wheel
	coarse    wheel
	wakeAt    int64
	pacing    pacing
	polling   polling
	relaying  relaying
	writeSize writeSize
	fetched   int64 // see Fetch
	stopping  bool
}

// Index returns the loop's number in its group.
func (l *Loop) Index() int { return l.index }

// Now returns the time at which the current turn began, in nanoseconds since
// the group started. Only the owner may call it.
func (l *Loop) Now() int64 { return l.turnAt }

// Clock returns the present time on the scale of Now. Any goroutine may call
// it.
func (l *Loop) Clock() int64 { return l.now() }

func (l *Loop) now() int64 { return int64(time.Since(l.group.start)) }

// Current returns the connection whose bytes are being parsed, or nil.
func (l *Loop) Current() *Conn { return l.current }

// Queue returns the queue for output to c in this turn, whichever loop owns c.
// It returns nil if c accepts no more output. The queue must not be used after
// the turn. size is the largest number of bytes that the caller will add. If
// they exceed c's limit, Queue closes c as a slow consumer and returns nil.
// Only the owner of l may call it.
func (l *Loop) Queue(c *Conn, size int) *Queue {
	if c.gone.Load() {
		return nil
	}
	l.turn.steps++
	l.turn.output += size
	q := l.queueOf(c)
	if pending := q.base + q.bytes + size; pending >= q.look && !l.admit(c, int64(pending)) {
		return nil
	}
	return q
}

// queueOf returns the queue for output to c in this turn.
func (l *Loop) queueOf(c *Conn) *Queue {
	if c.loop == l {
		if !c.dirty {
			l.markDirty(c)
		}
		return &c.out
	}
	if q := l.stages.Get(int(c.slot)); q != nil && q.conn == c {
		return q
	}
	return l.openStage(c)
}

// QueueRun is like Queue for several messages with size bytes in all. It
// returns false and changes nothing if c accepts no more output, or if the
// messages would exceed its limit. The caller then queues them one by one.
func (l *Loop) QueueRun(c *Conn, size int) (*Queue, bool) {
	if c.gone.Load() {
		return nil, false
	}
	l.turn.steps++
	l.turn.output += size
	q := l.queueOf(c)
	pending := int64(q.base + q.bytes + size)
	if pending < int64(q.look) {
		return q, true
	}
	if lim := c.limit.Load(); lim != nil && c.exceeds(lim, pending) {
		return q, false
	}
	return q, l.admit(c, pending)
}

// begin runs at the first use of q in a turn. It records the number of c's
// bytes that are queued elsewhere, and the size from which c's limits have to
// be checked.
func (q *Queue) begin(c *Conn, base int64) {
	q.base, q.look = int(base), math.MaxInt
	if lim := c.limit.Load(); lim != nil {
		for _, at := range [...]int64{lim.PendingMax, lim.StallSoft} {
			if at > 0 {
				q.look = min(q.look, int(at))
			}
		}
		if lim.NeverStalled {
			q.look = min(q.look, linkBacklog)
		}
	}
	if c.socket != nil {
		look := 16 * readerBacklog // most floods need no checks
		if q.Behind() && c.loop.group.Scarce() {
			look = readerBacklog
		}
		q.look = min(q.look, look)
	}
}

// admit checks c's pending bytes against its limits. It returns false if c was
// a slow consumer and is closed now.
func (l *Loop) admit(c *Conn, pending int64) bool {
	lim := c.limit.Load()
	if lim == nil {
		return true
	}
	if c.exceeds(lim, pending) {
		l.overflow(c, ErrPendingExceeded)
		return false
	}
	if l.overruns(c, lim, pending) {
		l.overflow(c, ErrMemoryExceeded)
		return false
	}
	if l.current != nil {
		if over, bound := c.overThreshold(lim, pending, l.turnAt); over {
			l.noteStall(c, bound)
		} else if c.stopsProducers(pending, l.turnAt) {
			l.noteStall(c, stallHardMax)
		}
	}
	return true
}

// overflow closes a connection that exceeds its limit.
func (l *Loop) overflow(c *Conn, reason error) {
	if c.loop == l {
		c.failOutput(reason)
		return
	}
	c.gone.Store(true)
	n := l.post(c.loop)
	n.items = append(n.items, item{kind: itemCall, fn: func() { c.failOutput(reason) }})
}

func (l *Loop) openStage(c *Conn) *Queue {
	if old := l.stages.Get(int(c.slot)); old != nil {
		// The connection that used this slot last was closed in this turn.
		old.drop(l)
		for _, list := range []*[]*Queue{&l.staged, &l.parts.buffered} {
			*list = slices.DeleteFunc(*list, func(q *Queue) bool { return q == old })
		}
		l.unstage(old)
	}
	var q *Queue
	if n := len(l.stageFree); n > 0 {
		q = l.stageFree[n-1]
		l.stageFree = l.stageFree[:n-1]
	} else {
		q = new(Queue)
	}
	q.conn = c
	q.begin(c, c.Pending())
	l.stages.Put(int(c.slot), q)
	l.staged = append(l.staged, q)
	return q
}

// Reserve returns a slice with room for n more bytes in q. The caller appends
// at most n bytes and passes the result to Commit.
func (l *Loop) Reserve(q *Queue, n int) []byte { return q.reserve(l, n) }

// Commit adds the bytes that were appended after Reserve.
func (l *Loop) Commit(q *Queue, b []byte) { q.commit(b) }

// AppendPair copies head and then tail into q.
func (l *Loop) AppendPair(q *Queue, head string, tail []byte) { q.appendPair(l, head, tail) }

// AppendRun copies several messages into q. b holds frames of equal length.
// Each message consists of head and of the frame without its first skip bytes.
func (l *Loop) AppendRun(q *Queue, head, b []byte, frame, skip int) {
	q.appendRun(l, head, b, frame, skip)
}

// Append copies b into q.
func (l *Loop) Append(q *Queue, b []byte) { q.append(l, b) }

// MayLend reports whether b is a part of this turn's input, which stays unchanged until the turn ends.
func (l *Loop) MayLend(b []byte) bool { return l.wasRead(b) || contains(l.tls.plain, b) }

// Lend queues b without copying it. b is borrowed until the turn ends; then the
// loop copies the bytes that the socket has not taken. b must not be empty.
func (l *Loop) Lend(q *Queue, b []byte) {
	l.lent += len(b)
	if q.withheld { // it stays in the queue longer
		sh, kept := l.keepLent(b)
		q.appendShared(l, sh, kept)
		sh.Release()
		return
	}
	q.lend(l, b)
}

// AppendShared queues b, a part of sh, by reference.
func (l *Loop) AppendShared(q *Queue, sh *Shared, b []byte) { q.appendShared(l, sh, b) }

// markDirty adds c to the list of connections to flush at the end of the turn,
// and takes its baton.
func (l *Loop) markDirty(c *Conn) {
	if !c.dirty {
		c.dirty = true
		c.out.begin(c, c.flying.Load())
		l.dirty = append(l.dirty, c)
		if !c.blocked {
			c.takeBaton()
		}
	}
}

// begin starts a turn. It first handles the messages that other loops have
// posted (I2).
func (l *Loop) begin() {
	l.turnAt = l.now()
	l.keepThread()
	l.turn = budget{look: min(l.gap, l.group.bounds.steps)}
	if !l.mail.idle() {
		l.turn.mail = true
		l.drain()
		l.turn.postponed = false // the connection of this turn has not caused that output
	}
}

// end flushes the output of the turn and measures its duration.
func (l *Loop) end() {
	if l.stallOn != nil {
		l.applyStall(l.current)
	} else if l.current != nil {
		l.current.stall.limited = false
	}
	if !l.leaves() {
		l.flush()
		if len(l.resumed) > 0 {
			l.readResumed()
		}
		l.settle()
	}
	if l.current != nil || l.turn.cost > 0 {
		l.polling.activeAt = l.turnAt
	}
	if l.current != nil {
		l.pace(l.current)
		l.watchMemory(l.current)
	} else if l.turn.output > 0 && l.group.memory.budget.Hard() {
		l.watchMemory(nil)
	}
	l.current = nil
	l.turns.Store(l.turns.Load() + 1)
	l.watchTurn(l.now() - l.turnAt)
	if l.turnAt-l.chunks.agedAt > spareTime {
		l.chunks.age(l)
	}
	l.chunks.publish()
	if l.group.memory.budget.Pool(memory.Outbound).Used() > 0 {
		l.group.countOutbound(outbound.Rough())
	}
	l.releaseThread()
}

// Woken implements Events.
func (l *Loop) Woken() error {
	l.bell.Store(false)
	l.begin()
	l.runTimers()
	if !l.backlog.empty() {
		l.flush() // new and small output goes first
		l.catchUp()
		if !l.tasks.empty() {
			l.end() // both have a turn of their own
			l.begin()
		}
	}
	l.runTasks()
	l.end()
	// Connections with little input share a round, because the poller reports all of them in each round.
	for n, from := len(l.unread), l.turnAt; n > 0; n-- {
		if l.readAside(); l.turn.spent || l.watch.ended-from >= int64(parseTime) {
			break
		}
	}
	if l.stopping && l.live == 0 {
		return ErrStop
	}
	return nil
}
