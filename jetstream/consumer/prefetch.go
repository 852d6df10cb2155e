package consumer

import (
	"errors"

	"peregrine/jetstream/store"
)

// prefetch has the messages that a consumer has looked up or read before their delivery.
//
// Invariants: it holds only copies, so forget loses no state. At most one of its two caches waits for a read.
type prefetch struct {
	*environment
	ahead  *lookahead // the next messages; may be nil
	listed *readCache // messages out of order; may be nil
}

// following reads the next message that was not examined yet into m. If there is none, seq is the last sequence that was
// examined.
func (f *prefetch) following(p *progress, m *store.Message, clients *Clients) (seq store.Seq, result outcome) {
	for {
		if seq, result = f.ahead.first(m); result != nothing {
			if result == found && f.readsAhead(m) {
				f.readOn(p)
			}
			return seq, result
		}
		if f.reading() {
			return 0, reading
		}
		if p.counted && p.numPending == 0 {
			f.ahead = f.ahead.release()
			_, p.drained = f.msgs.Bounds()
			return p.drained, nothing
		}
		if !f.lookAhead(p, clients) {
			return max(p.next, 1) - 1, nothing
		}
	}
}

// lookAhead looks up the next messages and starts reading those that are on
// disk. It returns false if there are none.
func (f *prefetch) lookAhead(p *progress, clients *Clients) bool {
	l := f.ahead
	if l == nil {
		l = newLookahead()
		l.want = min(clients.demand(), aheadMin)
	}
	from := max(p.searchStart(), l.from)
	var expected uint64
	if p.counted {
		expected = p.numPending
	}
	views, next, err := f.msgs.FirstViews(f.cfg.Filter, from, expected, l.room(f.readBytes()))
	if lost, ok := errors.AsType[*store.LostError](err); ok {
		// Lost messages cannot be delivered, so they are skipped.
		p.next = lost.Last + 1
		p.counted = false
		f.ahead = l
		return true
	}
	if p.unavailable(err) {
		clear(views)
		f.ahead = l.release()
		return false
	}
	if err != nil || len(views) == 0 {
		p.next = max(p.next, next)
		p.numPending = 0
		p.counted = err == nil
		f.ahead = l.release()
		return false
	}
	f.ahead = l
	f.add(views, next, clients.requests.first)
	return true
}

// readsAhead reports whether the next read begins before the delivery of m. A consumer keeps its messages while that
// read waits for memory.
func (f *prefetch) readsAhead(m *store.Message) bool {
	return f.ahead.behind() && !f.reading() && len(m.Header)+len(m.Payload) <= 8*f.readBytes()
}

// readOn starts reading the messages after those already in the lookahead. If there are none, lookAhead finds that out later.
func (f *prefetch) readOn(p *progress) {
	l := f.ahead
	l.latest = len(l.entries) // not again before these are delivered
	if p.counted && p.numPending <= uint64(len(l.entries)-l.head) {
		return
	}
	if views, next, err := f.msgs.Views(f.cfg.Filter, l.from, l.room(f.readBytes())); err == nil && len(views) > 0 {
		f.add(views, next, nil)
	}
}

// reading reports whether messages are being read.
func (f *prefetch) reading() bool { return f.ahead.busy() || f.listed.reading() }

// forget drops all messages that were read in advance.
func (f *prefetch) forget() {
	f.ahead = f.ahead.clear()
	f.listed = f.listed.clear()
}

// readBytes returns the size of the messages that the consumer looks up at once.
func (f *prefetch) readBytes() int {
	if l, ok := f.port.(Limiter); ok {
		return l.ReadBytes()
	}
	return aheadBytes
}

// add appends views to the lookahead, as many as readBytes allows. next is the sequence after them. waiting is the request
// that gets the first of them, or nil. Its messages leave at once, so one read may have more of them.
func (f *prefetch) add(views []store.View, next store.Seq, waiting *request) {
	kept := within(views, f.readBytes())
	n := kept
	if l, ok := f.port.(Limiter); ok && waiting != nil && n < min(waiting.Batch, len(views)) && !views[0].Hot() {
		n = max(n, within(views[:min(waiting.Batch, len(views))], l.RequestedBytes()))
	}
	f.ahead.learn(views, n)
	if n < len(views) {
		next = views[n].Seq()
		clear(views[n:])
		views = views[:n]
	}
	if cold := f.ahead.fill(views, next); len(cold) > 0 {
		f.port.Fetch(cold, false)
		clear(cold)
	}
	if n > kept { // memory is too scarce to read ahead
		f.ahead.cool = false
	}
	clear(views) // they would keep messages in memory
}

// Fetched passes the messages to the consumer that it requested with Port.Fetch,
// in the same order. A message without a sequence could not be read. The consumer
// owns their memory from now on.
func (c *Consumer) Fetched(msgs []store.Message) {
	if c.prefetch.listed.reading() {
		c.prefetch.listed.fetched(msgs, c.prefetch.readBytes())
	} else {
		c.prefetch.ahead = c.prefetch.ahead.fetched(msgs)
	}
}
