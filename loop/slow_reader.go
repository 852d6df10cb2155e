package loop

// Paced output comes from a producer that waits while Conn.Backlogged is true, such as a consumer. That producer learns of a backlog
// late, so its receiver is not closed for the output that was under way, nor for reading slowly. A receiver that takes no bytes still
// misses its write deadline.
const (
	// readerBacklog is the size of a queue from which output counts as paced. While memory is scarce, producers wait from this size on.
	readerBacklog = 16 << 10
	// pacedBacklog is the size of a queue from which producers wait otherwise. It keeps a fast receiver busy until they look again.
	pacedBacklog = 8 << 20
	// pacedExcess is the size by which a queue with paced output may exceed Limits.PendingMax. The common limit still applies.
	pacedExcess = 256 << 20
)

// These are the values of Conn.pacing. It rises with the queue, and falls when the queue is empty.
const (
	unpaced      uint32 = iota
	pacedOutput         // the queue has paced output
	pacedWaiting        // it has been long enough for producers to wait; Group.backlogged counts the connection
)

// Pace announces that the caller is about to queue size bytes of paced output for c. It reports whether the producer may have to wait
// afterwards. Only the owner of l may call it.
func (l *Loop) Pace(c *Conn, size int) (backlogged bool) {
	if c.gone.Load() {
		return false
	}
	q := l.queueOf(c)
	pending := int64(q.base + q.bytes + size)
	if pending < readerBacklog {
		return false
	}
	if !c.holdsUpProducers(pending, l.frugal(c)) {
		if c.pacing.Load() == unpaced {
			c.pacing.CompareAndSwap(unpaced, pacedOutput)
		}
		return false
	}
	if c.pacing.Load() != pacedWaiting && c.pacing.Swap(pacedWaiting) != pacedWaiting {
		l.group.backlogged.Add(1)
	}
	if c.gone.Load() { // its loop may have closed it meanwhile
		c.endPacing()
	}
	return true
}

// Backlogged reports whether the producers of paced output have to wait for c. Any goroutine may call it.
func (c *Conn) Backlogged() bool {
	return c.pacing.Load() == pacedWaiting && !c.Gone() && c.holdsUpProducers(c.Pending(), c.socket != nil && c.loop.group.Scarce())
}

// MayBeBacklogged is false if Conn.Backlogged is false for all connections of all loops. Any goroutine may call it.
func (l *Loop) MayBeBacklogged() bool { return l.group.backlogged.Load() > 0 }

// holdsUpProducers reports whether a queue of that size is long enough for the producers of paced output to wait.
func (c *Conn) holdsUpProducers(pending int64, scarce bool) bool {
	lim := c.limit.Load()
	if lim == nil || pending < readerBacklog {
		return false
	}
	if pending >= pacedBacklog || (lim.PendingMax > 0 && pending >= lim.PendingMax/4) {
		return true
	}
	if !scarce || lim.NeverStalled {
		return false
	}
	since := c.fullSince.Load()
	return since == 0 || c.loop.now()-since < int64(linkPatience)
}

// exceeds reports whether a queue of that size is over its limit.
func (c *Conn) exceeds(lim *Limits, pending int64) bool {
	return lim.PendingMax > 0 && pending > lim.PendingMax && (c.pacing.Load() != pacedWaiting || pending-pacedExcess > lim.PendingMax)
}

func (c *Conn) endPacing() {
	if c.pacing.Load() != unpaced && c.pacing.Swap(unpaced) == pacedWaiting {
		c.loop.group.backlogged.Add(-1)
	}
}
