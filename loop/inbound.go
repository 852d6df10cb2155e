package loop

import (
	"errors"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/memory"
)

// The buffers of partly received frames have a common limit, see Config.Memory. A connection claims the memory of a whole frame
// before it reads on. So each frame that has a buffer can be completed, and nobody waits while holding memory.
//
//	no room      the connection is not read, and waits for its turn; a frame above the limit waits until it is the only one
//	some wait    clients are read in small pieces, so that further waiting ones keep few bytes;
//	             a sender that has memory and has almost stopped is closed
//	congested    a frame that has paused its sender keeps its claim, or each of many senders would add one to a full queue
//
// Small frames have a share of their own, so they never wait behind large ones. Routes and gateways claim nothing,
// and leaf links only under a hard limit.
const (
	pauseInbound = pauseTLS << 1 // the connection waits for the memory of a frame

	smallFrameMax = 128 << 10
	// inboundLook is the time between two looks at the senders while others wait.
	inboundLook = time.Second
	// A sender has almost stopped if it has brought less than inboundProgress bytes in inboundPatience looks.
	inboundProgress = 32 << 10
	inboundPatience = 5
	// inboundWarnEvery is the number of looks between two calls of Config.InboundFull.
	inboundWarnEvery = 60
)

// ErrInputStalled is the reason for closing a connection that does not complete a frame whose memory others need.
var ErrInputStalled = errors.New("loop: incomplete frame holds memory that others wait for")

// inbound is the state of the limit. Any goroutine may use it.
type inbound struct {
	group *Group
	full  func() // Config.InboundFull

	limited      bool
	small, large *memory.Queue

	mu      sync.Mutex // guards the rest
	looking bool       // a call of look is on its way
	looks   int
	kept    []claim // of completed frames
	waiters map[*Conn]waiter
}

// A waiter is a connection without a claim that lacks so many bytes of its frame.
type waiter struct {
	missing  int
	withdraw func()
}

// claim is the memory that a connection has for its next frame. The loop owns it.
type claim struct {
	account *memory.Account
	bytes   int32
	mark    int32 // Conn.filled at the last look that saw progress
	idle    uint8 // looks since then
}

func (in *inbound) init(g *Group, limit int64, full func()) {
	in.group, in.full = g, full
	in.waiters = map[*Conn]waiter{}
	in.limited = limit > 0 || g.memory.budget != nil
	in.small = memory.NewQueue(g.memory.budget, memory.SmallInput, limit/4)
	in.large = memory.NewQueue(g.memory.budget, memory.LargeInput, limit-limit/4)
}

// waiting reports whether some connection waits.
func (in *inbound) waiting() bool { return in.limited && (in.small.Waiting() || in.large.Waiting()) }

func (in *inbound) shareOf(bytes int32) *memory.Queue {
	if bytes <= smallFrameMax {
		return in.small
	}
	return in.large
}

// bufferSize returns the memory that NewShared takes for a large frame of n bytes.
func bufferSize(n int) int32 {
	_, size := sharedClass(n)
	return int32(min(size, math.MaxInt32))
}

// budgeted reports whether the limit applies to c.
func (in *inbound) budgeted(c *Conn) bool {
	lim := c.limit.Load()
	return in.limited && lim != nil && (!lim.NeverStalled || (c.account != nil && c.socket != nil))
}

// admit reports whether c may read a frame of need bytes. Otherwise c keeps head, and its handler gets it again later.
func (in *inbound) admit(c *Conn, head []byte, need int) bool {
	if c.claim.bytes > 0 || !in.budgeted(c) {
		return true
	}
	if c.pauses&pauseInbound == 0 {
		bytes := bufferSize(need)
		s := in.shareOf(bytes)
		if c.pauses&pauseHandler != 0 && s.Used() > s.Limit()/2 { // it could not use the memory yet
			c.keepPartial(head)
			return false
		}
		k := claim{account: c.payer(), bytes: bytes}
		if s.Reserve(k.account, int64(bytes)) {
			c.claim = k
			return true
		}
		in.enqueue(c, k, need-len(head))
	}
	c.partial = c.loop.chunks.getSized(len(head), chunkClasses) // a pooled chunk can be eight times as large
	c.partial.buf = append(c.partial.buf, head...)
	c.aside = true
	c.pause(pauseInbound)
	return false
}

func (in *inbound) enqueue(c *Conn, k claim, missing int) {
	withdraw := in.shareOf(k.bytes).Enqueue(k.account, int64(k.bytes), func() bool { return c.loop.Post(func() { in.granted(c, k) }) })
	in.mu.Lock()
	defer in.mu.Unlock()
	in.waiters[c] = waiter{missing, withdraw}
	if !in.looking {
		in.looking = true
		time.AfterFunc(inboundLook, in.look)
	}
}

// release gives the claim of c back, or ends its wait for one.
func (in *inbound) release(c *Conn) {
	if c.pauses&pauseInbound != 0 {
		if w := in.endWait(c); w.withdraw != nil {
			w.withdraw()
		}
	}
	if k := c.claim; k.bytes > 0 {
		c.claim = claim{}
		in.shareOf(k.bytes).Release(k.account, int64(k.bytes))
	}
}

func (in *inbound) endWait(c *Conn) waiter {
	in.mu.Lock()
	defer in.mu.Unlock()
	w := in.waiters[c]
	delete(in.waiters, c)
	return w
}

// abandoned reports whether the peer of a waiting connection has closed it in the middle of the frame.
func (in *inbound) abandoned(c *Conn) bool {
	if c.pauses&pauseInbound == 0 || c.closing || c.tls != nil || c.socket == nil {
		return false
	}
	in.mu.Lock()
	missing := in.waiters[c].missing
	in.mu.Unlock()
	return inputEnded(c.fd) && socketInput(c.fd) < missing
}

// congested reports whether messages that wait for streams take too much of a hard limit. Open atomic batches, which need further
// frames, stay below that size.
func (in *inbound) congested() bool {
	b := in.group.memory.budget
	return b.Hard() && b.Pool(memory.Publishes).Used() > max(b.Free()/3, b.Heap()/8)
}

// finish ends the claim of a frame that the handler of c has taken.
func (in *inbound) finish(c *Conn, k claim) {
	if k.bytes == 0 {
		return
	}
	if c.pauses&pauseHandler == 0 || !in.congested() {
		in.shareOf(k.bytes).Release(k.account, int64(k.bytes))
		return
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.kept = append(in.kept, k)
	if len(in.kept) == 1 {
		time.AfterFunc(stallHardMax, in.releaseKept)
	}
}

// releaseKept returns the claims of completed frames when the congestion has ended.
func (in *inbound) releaseKept() {
	if in.congested() {
		time.AfterFunc(stallHardMax, in.releaseKept)
		return
	}
	in.mu.Lock()
	kept := in.kept
	in.kept = nil
	in.mu.Unlock()
	for _, k := range kept {
		in.shareOf(k.bytes).Release(k.account, int64(k.bytes))
	}
}

// readsLittle reports whether c is read in small pieces, so that each large frame needs a claim.
func (in *inbound) readsLittle(c *Conn) bool {
	return in.limited && (in.waiting() || in.congested()) && in.budgeted(c)
}

// granted runs on the loop of the connection.
func (in *inbound) granted(c *Conn, k claim) {
	in.endWait(c)
	c.claim = k
	if c.closing {
		in.release(c)
		return
	}
	c.resume(pauseInbound)
}

// look makes each loop review its senders, and repeats that while connections wait.
func (in *inbound) look() {
	in.mu.Lock()
	waiting := in.waiting()
	warn := waiting && in.looks%inboundWarnEvery == 0
	in.looking = waiting
	if waiting {
		in.looks++
	}
	in.mu.Unlock()
	if !waiting {
		return
	}
	if warn && in.full != nil {
		in.full()
	}
	var left atomic.Int32 // the next look waits for all loops, so a busy loop never has several in a row
	left.Store(int32(len(in.group.loops)))
	for _, l := range in.group.loops {
		l.Post(func() {
			in.review(l)
			if left.Add(-1) == 0 {
				time.AfterFunc(inboundLook, in.look)
			}
		})
	}
}

// review closes the senders of l that have almost stopped. The time in which the server does not read a sender does not count.
func (in *inbound) review(l *Loop) {
	var stalled, abandoned []*Conn
	for c := range l.byFD.Values {
		if in.abandoned(c) {
			abandoned = append(abandoned, c)
		}
		if c.claim.bytes == 0 || c.closing {
			continue
		}
		switch k := &c.claim; {
		case c.filled-int(k.mark) >= inboundProgress:
			k.mark, k.idle = int32(c.filled), 0
		case c.pauses != 0 || c.aside || !in.shareOf(k.bytes).Waiting():
		case c.fill == nil: // the handler has not asked for the frame again
			in.release(c)
		case k.idle < inboundPatience:
			k.idle++
		case c.Unread() < min(c.fillNeed, int(k.mark)+inboundProgress): // the socket has too little as well
			stalled = append(stalled, c)
		}
	}
	for _, c := range abandoned {
		c.Abort(io.EOF)
	}
	for _, c := range stalled {
		c.Abort(ErrInputStalled)
	}
}
