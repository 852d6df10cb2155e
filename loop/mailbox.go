package loop

import (
	"sync"
	"sync/atomic"
	"unsafe"
)

// mailboxMax is the number of nodes that one loop may have under way to another
// one. Beyond it, the connections that cause them are not read. A node holds
// everything that one turn sends to one loop.
const mailboxMax = 512

type itemKind uint8

const (
	itemBytes  itemKind = iota // segs for conn
	itemRest                   // the rest of an incomplete write, with the baton
	itemFlush                  // the baton returns to the owner, which flushes or finishes the close
	itemWait                   // producer waits until conn has drained
	itemResume                 // conn, a producer, may be read again
	itemCall
	itemSoon // a function that becomes a task if the turn has no time left
	itemTask // a function that takes long, and may run in a later turn
)

// item is one task for the receiving loop.
type item struct {
	kind     itemKind
	conn     *Conn
	producer *Conn
	lo, hi   int // its segments in node.segs
	fn       func()
}

// node holds the items that one turn sends to one loop, in order.
type node struct {
	next  *node
	from  *Loop // nil: sent by another goroutine
	items []item
	segs  []seg
	load  int     // share of the receiver's load
	held  int64   // bytes of items and segs that count as outbound memory
	wakes []*Loop // loops that the receiver wakes, see wakers
}

var nodePool = sync.Pool{New: func() any { return new(node) }}

// mailbox is a queue of nodes with many senders and one receiver. It is a
// stack, which the receiver takes as a whole and reverses. All senders share
// it. This guarantees more than a queue for each pair of loops: nodes are
// received in the order in which they were posted, whichever loop posted them
// (I2). A push is one compare-and-swap, so an interrupted sender does not delay
// the nodes of others.
type mailbox struct {
	head atomic.Pointer[node] // newest
	list *node                // nodes that were taken and not handled yet, oldest first; only for the receiver
}

// push adds n. Any goroutine may call it.
func (m *mailbox) push(n *node) {
	for {
		n.next = m.head.Load()
		if m.head.CompareAndSwap(n.next, n) {
			return
		}
	}
}

// idle reports whether the mailbox is empty. Only the receiver may call it.
func (m *mailbox) idle() bool { return m.list == nil && m.head.Load() == nil }

// pop returns the oldest node, or nil if there is none. Only the receiver may
// call it.
func (m *mailbox) pop() *node {
	if m.list == nil {
		for n := m.head.Swap(nil); n != nil; {
			next := n.next
			n.next = m.list
			m.list = n
			n = next
		}
		if m.list == nil {
			return nil
		}
	}
	n := m.list
	m.list, n.next = n.next, nil
	return n
}

// link is the connection from one loop to another. It holds the node that is
// being filled.
type link struct {
	to      *Loop
	open    *node
	under   atomic.Int32 // nodes under way
	starved atomic.Bool  // the loop from has paused connections because too many nodes are under way
}

// post returns the node that this turn is filling for loop to.
func (l *Loop) post(to *Loop) *node {
	k := l.links[to.index]
	if k.open == nil {
		k.open = nodePool.Get().(*node)
		k.open.from = l
		l.linksOpen = append(l.linksOpen, k)
	}
	return k.open
}

// sendNodes sends the nodes of this turn and wakes their receivers.
func (l *Loop) sendNodes() {
	if l.group.memory.budget.Hard() {
		l.countNodes()
	}
	l.chunks.publish() // before other loops return these chunks
	for i, k := range l.linksOpen {
		n := k.open
		k.open = nil
		l.linksOpen[i] = nil
		under := k.under.Add(1)
		load := k.to.mailLoad.Add(int64(n.load)) + k.to.owed.Load()
		l.wakers.send(k.to, n)
		if (under >= mailboxMax || load >= l.group.bounds.load) && l.current != nil {
			l.starve(k, l.current)
		}
	}
	l.linksOpen = l.linksOpen[:0]
	l.wakers.finish()
}

// countNodes counts the large nodes of this turn. If many receivers share small messages, a node is larger than its messages.
func (l *Loop) countNodes() {
	for _, k := range l.linksOpen {
		n := k.open
		if bytes := cap(n.items)*int(unsafe.Sizeof(item{})) + cap(n.segs)*int(unsafe.Sizeof(seg{})); bytes >= pageSize {
			n.held = int64(bytes)
			l.chunks.held += n.held
		}
	}
}

// starve stops reading c until the receiver of k has handled enough nodes.
func (l *Loop) starve(k *link, c *Conn) {
	if c.pauses&pauseMailbox != 0 || c.closing {
		return
	}
	c.pause(pauseMailbox)
	l.starving = append(l.starving, c)
	k.starved.Store(true)
	k.to.starvers.Store(true)
	if k.slack() { // the receiver did so before it could see the flag
		l.feed(k)
	}
}

// slack reports whether the receiver has handled enough nodes.
func (k *link) slack() bool {
	return k.under.Load() < mailboxMax/2 && k.to.load() < k.to.group.bounds.load/2
}

// feedOthers lets other loops read the producers that they have paused because
// of this loop's mailbox.
func (l *Loop) feedOthers() {
	if !l.starvers.Load() {
		return
	}
	l.starvers.Store(false)
	for _, from := range l.group.loops {
		switch k := from.links[l.index]; {
		case !k.starved.Load():
		case !k.slack():
			l.starvers.Store(true)
		case k.starved.CompareAndSwap(true, false):
			from.Post(func() { from.feed(k) })
		}
	}
}

// feed resumes the connections that were paused because of a full mailbox.
func (l *Loop) feed(k *link) {
	k.starved.Store(false)
	for i, c := range l.starving {
		c.resume(pauseMailbox)
		l.starving[i] = nil
	}
	l.starving = l.starving[:0]
}

// ring wakes the loop, unless it was woken before and has not checked its
// mailbox since.
func (l *Loop) ring() {
	if !l.bell.CompareAndSwap(false, true) {
		return
	}
	l.life.RLock()
	defer l.life.RUnlock()
	if !l.stopped {
		_ = l.engine.Wake()
	}
}

// Post runs fn on the loop, after all functions that the same goroutine has
// posted before. It never blocks. It returns false if the loop has stopped. Any
// goroutine may call it.
func (l *Loop) Post(fn func()) bool { return l.postItem(item{kind: itemCall, fn: fn}) }

func (l *Loop) postItem(it item) bool {
	l.life.RLock()
	stopped := l.stopped
	if !stopped {
		l.pushItem(it)
	}
	l.life.RUnlock()
	if !stopped {
		l.ring()
	}
	return !stopped
}

func (l *Loop) pushItem(it item) {
	n := nodePool.Get().(*node)
	n.items = append(n.items, it)
	l.mail.push(n)
}

// PostFrom is like Post for a caller on the loop from. fn is sent at the end of the
// turn, before the bytes that the turn has queued.
func (l *Loop) PostFrom(from *Loop, fn func()) {
	if from == l {
		l.pushItem(item{kind: itemCall, fn: fn})
		l.ring()
		return
	}
	n := from.post(l)
	n.items = append(n.items, item{kind: itemCall, fn: fn})
}

// drain handles the nodes that are in the mailbox now, at most drainMax of them. The
// next turn handles the rest, and also what is posted meanwhile: work that posts its
// own continuation would otherwise never leave the turn.
func (l *Loop) drain() {
	fetched := false
	for range l.drainMax() {
		if l.mail.list == nil {
			if fetched {
				return
			}
			fetched = true
		}
		n := l.mail.pop()
		if n == nil {
			return
		}
		for _, other := range n.wakes {
			other.ring()
		}
		dirty := len(l.dirty)
		l.receive(n)
		if len(l.dirty)-dirty >= spreadMin {
			l.postponeFrom(dirty)
		}
		for i := range n.items {
			n.items[i] = item{}
		}
		clear(n.segs)
		clear(n.wakes)
		n.items, n.segs, n.wakes = n.items[:0], n.segs[:0], n.wakes[:0]
		if from := n.from; from != nil {
			from.links[l.index].under.Add(-1)
			l.mailLoad.Add(int64(-n.load))
			l.relieve = true
		}
		n.from, n.load = nil, 0
		l.chunks.held -= n.held
		n.held = 0
		if cap(n.items) <= nodeItemsMax && cap(n.segs) <= l.group.spareSegs {
			nodePool.Put(n)
		}
	}
	l.ring()
}

// nodeItemsMax is the size of the largest node that is used again: one with a message for
// each of some thousand receivers.
const nodeItemsMax = 8 << 10

// drainMax bounds one drain. It is larger than the number of nodes that all
// loops together may have under way to this one, so I2 holds. Only a flood of
// Posts reaches it.
func (l *Loop) drainMax() int { return max(2*len(l.group.loops), 32) * mailboxMax }

func (l *Loop) receive(n *node) {
	for i := range n.items {
		if i%fetchEach == 0 && len(n.items) > fetchEach {
			l.fetchItems(n.items[i:])
		}
		it := &n.items[i]
		c := it.conn
		switch it.kind {
		case itemCall:
			it.fn()
		case itemSoon:
			if l.Overdue() {
				l.Later(it.fn)
			} else {
				it.fn()
			}
		case itemTask:
			l.tasks.add(it.fn)
		case itemBytes:
			c.receive(n.segs[it.lo:it.hi])
		case itemRest:
			c.receiveRest(n.segs[it.lo:it.hi])
		case itemFlush:
			c.gotBaton()
			if c.closing && c.out.empty() {
				l.finishClose(c)
			} else {
				l.markDirty(c)
			}
		case itemWait:
			l.addWaiter(c, it.producer)
		case itemResume:
			l.resumeProducer(c)
		}
	}
}
