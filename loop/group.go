package loop

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/machine"
	"peregrine/internal/base/machine/cpus"
	"peregrine/internal/base/machine/sockets"
	"peregrine/internal/base/memory"
	"peregrine/internal/base/park"
)

// CheckCPU reports an error if a loop cannot be pinned to cpu.
func CheckCPU(cpu int) error { return cpus.Check(cpu) }

// Config holds the number of loops and the functions that they call.
type Config struct {
	// Loops is the number of event loops, at least 1.
	Loops int
	// LinkLoops is how many of them serve only links between servers, see AdoptLink. They
	// are the last ones.
	LinkLoops int
	// PinCPUs, if not empty, holds a CPU for each loop of clients, and PinLinks one for each of LinkLoops.
	PinCPUs, PinLinks []int
	// NewEngine makes the engine of one loop.
	NewEngine func() (Engine, error)
	// Start runs on each loop before its first event. It may set Loop.Local.
	Start func(l *Loop)
	// PartialMax is the size up to which a handler may leave an incomplete
	// frame for the next read, in bytes. Large frames have buffers of their own
	// and do not count.
	PartialMax int
	// Memory, if set, counts the memory of the loops and their sockets, and bounds incomplete frames unless InboundMax does.
	Memory *memory.Budget
	// OutboundMax bounds the memory for bytes that wait for the sockets of all
	// connections. 0: no limit.
	OutboundMax int64
	// OutboundRoom, if set, tells a lower bound than OutboundMax while others need the memory.
	// Any loop calls it, in turns with much waiting output.
	OutboundRoom func() int64
	// InboundMax bounds the memory for large frames that clients have sent in part. 0: no limit.
	InboundMax int64
	// InboundFull, if set, is called on any goroutine when clients wait for that memory, at most once a minute.
	InboundFull func()
	// NoPolling lets idle loops sleep at once, even if the next request is about to come.
	NoPolling bool
	// BusyPoll is the time after its last read or write for which a loop polls instead of
	// sleeping, or PollAlways. It needs an engine that calls Poller.Poll. If there are PinCPUs,
	// the other loops poll only on the threads of pinned ones.
	BusyPoll time.Duration
	// Fail is called when a loop ends because of an error, on any goroutine.
	Fail func(l *Loop, err error)
	// LongTurn, if set, is called on the loop after a turn of absurdTurn or more, at
	// most once a minute.
	LongTurn func(l *Loop, took time.Duration)
}

// Group is a set of loops that deliver to each other.
type Group struct {
	loops      []*Loop
	clients    int // loops for clients: loops[:clients]
	start      time.Time
	partialMax int
	bounds     bounds
	spread     int // see spreadFrom
	wakeGroup  int // the constant; tests use less
	noPolling  bool
	longTurn   func(l *Loop, took time.Duration)
	memory     outboundLimit
	sockets    *sockets.Set
	quietAt    atomic.Int64                                  // loop time of the last turn of a quiet client, roughly; 0: none
	waits      func() (int, int64)                           // threadWaits; nil: floods are not paused for quiet clients
	write      func(fd int, iov [][]byte) (n int, err error) // writes to sockets of other loops
	shaking    *shakes
	done       sync.WaitGroup
	stop       sync.Once
	stopping   atomic.Bool  // Stop was called
	backlogged atomic.Int32 // see MayBeBacklogged
	nextLoop   atomic.Uint32
	nextID     atomic.Uint64

	pollsOnAllCPUs bool // with Config.BusyPoll, polling loops leave no CPU to other threads

	inbound inbound

	bufferShift uint8     // see bufferShiftWithin
	readBuffers sync.Pool // of *Shared
	spareSegs   int       // see spareSegsWithin
	keepMin     int       // least number of unwritten bytes for which a queue keeps a read buffer, so that few bytes cannot pin much memory

	slotMu sync.Mutex // guards the next two
	slots  uint32
	freed  []uint32
}

// newReadBuffer returns a buffer for reads, with room for an incomplete frame
// in front.
func (g *Group) newReadBuffer() *Shared {
	return newShared(&g.readBuffers, g.readBufferLen(), g.readBufferLen())
}

func (g *Group) readBufferLen() int { return g.partialMax + bulkReadSize>>g.bufferShift }

// bufferShiftWithin returns how often loops halve their buffers, so that all of them fit into an eighth of a hard limit.
// The default number of loops always fits.
func bufferShiftWithin(b *memory.Budget, loops int) uint8 {
	const shiftMax = 3 // leaves room for a whole TLS record
	var shift uint8
	for b.Hard() && shift < shiftMax && int64(loops)*(bulkReadSize+chunkSpareBytes)>>shift > b.Heap()/8 {
		shift++
	}
	return shift
}

// NewGroup starts the loops. They run until Stop.
func NewGroup(cfg Config) (*Group, error) {
	if cfg.Loops < 1 {
		return nil, fmt.Errorf("loop: %d loops", cfg.Loops)
	}
	if cfg.LinkLoops < 0 || cfg.LinkLoops >= cfg.Loops {
		return nil, fmt.Errorf("loop: %d of %d loops for links", cfg.LinkLoops, cfg.Loops)
	}
	if n := len(cfg.PinCPUs); n != 0 && n != cfg.Loops-cfg.LinkLoops {
		return nil, fmt.Errorf("loop: %d CPUs for %d loops", n, cfg.Loops)
	}
	if n := len(cfg.PinLinks); n != 0 && n != cfg.LinkLoops {
		return nil, fmt.Errorf("loop: %d CPUs for %d loops for links", n, cfg.LinkLoops)
	}
	g := &Group{clients: cfg.Loops - cfg.LinkLoops, start: time.Now(), partialMax: max(cfg.PartialMax, partialMin), bounds: defaultBounds, longTurn: cfg.LongTurn, write: writev, waits: threadWaits, shaking: newShakes(handshakeSlots())}
	g.memory.max, g.memory.room, g.memory.over = cfg.OutboundMax, cfg.OutboundRoom, make(chan struct{})
	g.memory.nearlyFull = &machine.NearlyFull
	g.memory.budget = cfg.Memory
	g.spareSegs = spareSegsWithin(cfg.Memory, cfg.Loops)
	g.bufferShift = bufferShiftWithin(cfg.Memory, cfg.Loops)
	g.sockets = sockets.NewSet(cfg.Memory)
	cfg.Memory.Pool(memory.Fixed).Add(int64(cfg.Loops) * int64(g.readBufferLen()+chunkSpareBytes>>g.bufferShift))
	g.noPolling, g.spread, g.wakeGroup = cfg.NoPolling, spreadFrom(g.clients), wakeGroup
	polling := cfg.Loops
	if len(cfg.PinCPUs) > 0 {
		polling = len(cfg.PinCPUs) + len(cfg.PinLinks)
	}
	g.pollsOnAllCPUs = polling >= runtime.NumCPU()
	g.keepMin = g.readBufferLen() / 2
	g.inbound.init(g, cfg.InboundMax, cfg.InboundFull)
	for i := range cfg.Loops {
		l := &Loop{group: g, index: i, cpu: -1, gap: stepsFree, iovs: make([][]byte, iovMax), rbuf: g.newReadBuffer()}
		if i < len(cfg.PinCPUs) {
			l.cpu = cfg.PinCPUs[i]
		} else if i >= g.clients && len(cfg.PinLinks) > 0 {
			l.cpu = cfg.PinLinks[i-g.clients]
		}
		l.chunks.stripe = uint8(i)
		l.chunks.spareShift = g.bufferShift
		e, err := cfg.NewEngine()
		if err != nil {
			for _, o := range g.loops {
				_ = o.engine.Close()
			}
			return nil, err
		}
		l.engine = e
		l.configurePolling(&cfg)
		l.together.engine, _ = e.(BatchWriter)
		l.together.events, _ = e.(joiner)
		l.together.least = togetherMin
		l.fine.init(fineTick, 0)
		l.coarse.init(coarseTick, 0)
		l.wakeTimer = park.AfterFunc(time.Hour, l.ring)
		l.wakeTimer.Stop()
		g.loops = append(g.loops, l)
	}
	for _, l := range g.loops {
		for _, to := range g.loops {
			l.links = append(l.links, &link{to: to})
		}
	}
	ready := make(chan error, len(g.loops))
	for _, l := range g.loops {
		g.done.Add(1)
		go g.run(l, cfg, ready)
	}
	var errs []error
	for range g.loops {
		if err := <-ready; err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) > 0 {
		g.Stop()
		return nil, errors.Join(errs...)
	}
	return g, nil
}

func (g *Group) run(l *Loop, cfg Config, ready chan<- error) {
	defer g.done.Done()
	if l.cpu >= 0 {
		if err := l.pin(); err != nil {
			ready <- err
			return
		}
	}
	if cfg.Start != nil {
		cfg.Start(l)
	}
	ready <- nil
	err := l.engine.Run(l)
	if !errors.Is(err, ErrStop) && cfg.Fail != nil {
		cfg.Fail(l, err)
	}
}

// Loops returns the loops.
func (g *Group) Loops() []*Loop { return g.loops }

// NextID returns a new connection id. Other kinds of clients use the same
// counter.
func (g *Group) NextID() uint64 { return g.nextID.Add(1) }

// Adopt gives fd, a non-blocking connected socket, to the least busy loop, see
// placement.go. Among equal loops it goes up and down in turn; otherwise clients
// that connect in a pattern, such as a subscriber and a publisher alternately,
// would be distributed by kind.
//
// open runs on that loop. It returns the handler, or nil to refuse the connection,
// and may already queue output. id comes from NextID. If the group has stopped,
// Adopt returns false and the caller keeps fd.
func (g *Group) Adopt(fd int, id uint64, open func(c *Conn) Handler) bool {
	return g.adopt(g.loops[:g.clients], fd, id, false, open)
}

// AdoptLink is Adopt for a link to another server. Without LinkLoops, links share the loops of
// clients.
func (g *Group) AdoptLink(fd int, id uint64, open func(c *Conn) Handler) bool {
	links := g.loops[g.clients:]
	if len(links) == 0 {
		links = g.loops
	}
	return g.adopt(links, fd, id, true, open)
}

// LinkLoops returns Config.LinkLoops.
func (g *Group) LinkLoops() int { return len(g.loops) - g.clients }

// AdoptLinkAt is AdoptLink with a choice of the loop. Consecutive values of turn go round the loops for links.
func (g *Group) AdoptLinkAt(turn uint32, fd int, id uint64, open func(c *Conn) Handler) bool {
	if g.LinkLoops() == 0 {
		return g.AdoptLink(fd, id, open)
	}
	return g.adopt(g.loops[g.clients+int(turn%uint32(g.LinkLoops())):][:1], fd, id, true, open)
}

func (g *Group) adopt(loops []*Loop, fd int, id uint64, link bool, open func(c *Conn) Handler) bool {
	best := leastBusy(loops, g.nextLoop.Add(1)-1, int64(time.Since(g.start)))
	best.occupancy.conns.Add(1)
	c := &Conn{id: id, loop: best, fd: fd, slot: g.takeSlot()}
	c.out.conn = c
	if g.memory.budget.Hard() {
		c.socket = g.sockets.Open(fd, link, c.stalled)
	}
	post := best.PostSoon
	if link {
		post = best.Post
	}
	if !post(func() { best.open(c, open) }) {
		best.occupancy.conns.Add(-1)
		g.freeSlot(c.slot)
		c.socket.Close(true)
		return false
	}
	return true
}

func (l *Loop) open(c *Conn, open func(c *Conn) Handler) {
	l.byFD.Put(c.fd, c)
	l.live++
	if l.stopping {
		c.Abort(ErrStopped)
		return
	}
	if c.h = open(c); c.h == nil {
		c.Close(ErrStopped)
		return
	}
	if c.fd < 0 { // open has closed it, when the loop did not know the handler yet
		c.h.Closed(c, c.ending.err)
		return
	}
	if c.closing {
		return
	}
	if err := l.engine.Add(c.fd); err != nil {
		c.Abort(err)
		return
	}
	c.inEngine = true
	if c.pauses != 0 {
		_ = l.engine.Pause(c.fd)
	}
}

func (g *Group) takeSlot() uint32 {
	g.slotMu.Lock()
	defer g.slotMu.Unlock()
	if n := len(g.freed); n > 0 {
		s := g.freed[n-1]
		g.freed = g.freed[:n-1]
		return s
	}
	g.slots++
	return g.slots - 1
}

func (g *Group) freeSlot(s uint32) {
	g.slotMu.Lock()
	g.freed = append(g.freed, s)
	g.slotMu.Unlock()
}

// Stop aborts every connection and ends the loops. It returns when they have
// ended. It must not be called on a loop.
func (g *Group) Stop() {
	g.stopping.Store(true)
	for _, l := range g.loops {
		l.Post(func() {
			l.stopping = true
			for _, c := range slices.Collect(l.byFD.Values) {
				c.Abort(ErrStopped)
			}
		})
	}
	g.done.Wait()
	g.stop.Do(g.finish)
}

// finish handles the last messages between the loops, so that no buffer and no
// socket is lost, and closes the engines. The loops have ended.
func (g *Group) finish() {
	for _, l := range g.loops {
		l.wakeTimer.Stop()
		l.life.Lock()
		l.stopped = true
		l.life.Unlock()
	}
	for left := true; left; left = slices.ContainsFunc(g.loops, func(l *Loop) bool { return !l.mail.idle() }) {
		for _, l := range g.loops {
			l.stopping = true
			l.begin()
			for !l.tasks.empty() {
				l.tasks.next()()
			}
			l.flush()
			l.releaseThread()
		}
	}
	for _, l := range g.loops {
		l.dropPage()
		l.chunks.publish()
		_ = l.engine.Close()
	}
	g.sockets.Close()
	close(g.memory.over)
}

// Stats are the figures of one loop for monitoring.
type Stats struct {
	Index, CPU  int  // CPU is -1 if the loop is not pinned
	Links       bool // the loop serves only links
	Conns       int64
	Turns       int64
	LongestTurn time.Duration // in CPU time of the loop's thread
	TurnTimes   []int64       // numbers of turns by duration, in the classes of TurnBounds
	TurnSum     time.Duration // of the durations in TurnTimes, which are CPU times
	Stalls      int64
	Stalled     time.Duration
	Busy        time.Duration // elapsed time of all turns; up to half a millisecond is not counted yet
}

// Stats returns the counters of every loop. Any goroutine may call it.
func (g *Group) Stats() []Stats {
	out := make([]Stats, len(g.loops))
	for i, l := range g.loops {
		turns := l.turns.Load()
		out[i] = Stats{
			Index: i, CPU: l.cpu, Links: i >= g.clients, Conns: l.occupancy.conns.Load(), Turns: turns,
			LongestTurn: time.Duration(l.watch.longest.Load()), TurnTimes: l.watch.turnTimes(turns), TurnSum: time.Duration(l.watch.onCPU.Load()),
			Stalls: l.stalls.Load(), Stalled: time.Duration(l.stallNanos.Load()), Busy: time.Duration(l.watch.busy.Load()),
		}
	}
	return out
}
