package loop

// fetchEach is the number of connections whose memory is fetched together.
const fetchEach = 16

// Fetch reads a little of what queueing for c needs. A caller that is about to queue for
// many connections calls it for some of them at a time, so that the processor fetches
// their memory at the same time. The result has no meaning, and must be stored so that the
// compiler keeps the reads. Only the owner of l may call it.
func (l *Loop) Fetch(c *Conn) int64 {
	sum := int64(c.slot) + c.flying.Load()
	if c.loop != l {
		return sum
	}
	sum += int64(c.owed)
	if n := len(c.out.segs); n > 0 {
		sum += int64(len(c.out.segs[n-1].b))
	}
	return sum
}

// fetchItems does so for the first connections of items.
func (l *Loop) fetchItems(items []item) {
	sum := int64(0)
	for i := range items[:min(len(items), fetchEach)] {
		if c := items[i].conn; c != nil {
			sum += l.Fetch(c)
		}
	}
	l.fetched = sum
}

// fetchBuffered does so for the first of some staged queues. Without it, each atomic operation on a
// connection would wait for memory alone.
func (l *Loop) fetchBuffered(queues []*Queue) {
	sum := int64(0)
	for _, q := range queues[:min(len(queues), fetchEach)] {
		c := q.conn
		sum += int64(c.slot) + c.flying.Load() + c.outMsgs.Load() + c.outBytes.Load() + int64(c.inflight.Load())
		if len(q.segs) > 0 {
			sum += int64(len(q.segs[0].b))
		}
	}
	l.fetched = sum
}
