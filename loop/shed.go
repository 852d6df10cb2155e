package loop

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/memory"
)

// shedPatience is the time with a full socket after which a receiver counts as stopped.
const shedPatience = 250 * time.Millisecond

// shed closes the connections with the longest queues until the others fit, whichever loops own them. It asks
// every loop for its queues; the last loop to answer decides.
func (g *Group) shed() { g.shedRound(false) }

// shedRound is one round of shed. further is set if the previous one has closed something.
func (g *Group) shedRound(further bool) {
	if !g.memory.shedding.CompareAndSwap(false, true) {
		return
	}
	var (
		mu   sync.Mutex // guards the rest
		left = len(g.loops)
		all  = queues{further: further, begun: time.Now()}
	)
	for _, l := range g.loops {
		l.Post(func() {
			own := l.fullQueues()
			mu.Lock()
			defer mu.Unlock()
			all.add(own)
			left--
			if left == 0 {
				g.decide(&all)
			}
		})
	}
}

// decide closes slow readers before senders.
func (g *Group) decide(all *queues) {
	held, limit := g.memory.state()
	g.memory.keptInput.Store(all.inputBytes)
	if b := g.memory.budget; b.Hard() {
		all.spared = b.Heap() / 4
	}
	if readers := all.victims(held, limit, g.memory.budget.Hard()); len(readers) > 0 {
		g.closeAll(readers, ErrMemoryExceeded)
	} else if senders := all.senders(g.memory.budget); len(senders) > 0 && held >= limit {
		g.closeAll(senders, ErrNoMemory)
	} else {
		g.restFromShedding(all.rest(time.Since(all.begun)), held+limit/8)
	}
}

// restFromShedding allows the next round after a time, or earlier if the queues grow beyond most bytes.
func (g *Group) restFromShedding(d time.Duration, most int64) {
	time.AfterFunc(min(d, stallSoftMax), func() {
		if d > stallSoftMax && OutboundBytes() <= most {
			g.restFromShedding(d-stallSoftMax, most)
		} else {
			g.memory.shedding.Store(false)
		}
	})
}

// rest returns the pause after a round that has closed nothing. A round visits all connections. If only their kept input fills the
// memory, the loops need the time to handle that input.
func (q *queues) rest(took time.Duration) time.Duration {
	const perInput = 100 * time.Microsecond
	most := stallSoftMax
	if q.otherBytes+q.linkBytes < q.inputBytes/8 {
		most = min(most+time.Duration(len(q.inputs))*perInput, 2*shedPatience)
	}
	return min(fineTick+4*took, most)
}

// closeAll ends a round of shed. Queues share their messages, so only the next round can tell what it has freed.
func (g *Group) closeAll(victims []queueSize, reason error) {
	var left atomic.Int64
	left.Store(int64(len(victims)))
	for _, v := range victims {
		v.conn.loop.Post(func() {
			if reason == ErrNoMemory || (v.conn.blocked && v.conn.unsent() > 0) { // or it has caught up since it was chosen
				v.conn.Abort(reason)
			}
			v.conn.loop.chunks.publish()
			if left.Add(-1) == 0 {
				g.memory.shedding.Store(false)
				g.shedRound(true)
			}
		})
	}
}

// queues describes the connections whose sockets are full. Sizes are in bytes.
type queues struct {
	further  bool  // the previous round has closed something
	spared   int64 // memory up to which a hard limit closes no reader that takes bytes, for instance of one large response
	begun    time.Time
	critical bool // far above a hard limit, so queues are compared by their share of the memory

	links, others         []queueSize // links are those whose other end takes bytes
	linkBytes, otherBytes int64       // linkBytes includes Bounded connections
	pinned                int64       // upper bound of the memory that the queues of others keep in use

	inputs     []queueSize // the input that connections keep
	inputBytes int64
}

type queueSize struct {
	conn    *Conn
	account *memory.Account
	bytes   int64
	idle    time.Duration // since the peer has last taken or sent bytes
}

func (q *queues) add(o queues) {
	q.links = append(q.links, o.links...)
	q.others = append(q.others, o.others...)
	q.linkBytes += o.linkBytes
	q.otherBytes += o.otherBytes
	q.pinned += o.pinned
	q.critical = q.critical || o.critical
	q.inputs = append(q.inputs, o.inputs...)
	q.inputBytes += o.inputBytes
}

// fullQueues describes the loop's queues. Bytes that only wait for a turn of the loop do not count against their receiver.
func (l *Loop) fullQueues() (q queues) {
	now := l.now()
	q.critical = l.group.memory.critical()
	for c := range l.byFD.Values {
		if !c.closing && c.socket != nil {
			q.addInput(c, now)
		}
		if c.closing || !c.blocked {
			continue
		}
		size := queueSize{c, c.payer(), c.Pending(), time.Duration(now - c.fullSince.Load())}
		switch lim := c.limit.Load(); {
		case lim != nil && lim.Bounded:
			q.linkBytes += size.bytes
		case c.livingLink(now):
			q.linkBytes += size.bytes
			q.links = append(q.links, size)
		default:
			segments, _ := c.Backlog()
			q.pinned += 2*size.bytes + int64(segments)*pageSize // a segment keeps a page or a chunk, or a buffer of up to twice its size
			if q.critical {
				// Pending lacks the output of this turn
				size.bytes = int64(c.unsent()) + c.flying.Load() - c.out.sharedWithOthers()
			}
			q.otherBytes += size.bytes
			q.others = append(q.others, size)
		}
	}
	return q
}

// critical reports whether the queues are far above a hard limit. They are then compared by their share of the memory instead of their
// length. Otherwise thousands of readers of one large message would be closed first, which frees almost nothing.
func (m *outboundLimit) critical() bool {
	if !m.budget.Hard() {
		return false
	}
	held, limit := m.state()
	return limit > 0 && held >= max(limit+limit/2, m.budget.Heap()/4)
}

// sharedWithOthers returns the bytes by which q is longer than its share of the buffers that it refers to.
func (q *Queue) sharedWithOthers() (bytes int64) {
	for _, s := range q.segs[q.head:] {
		if s.sh != nil {
			share := cap(s.sh.buf) / int(s.sh.refs.Load())
			bytes += int64(max(len(s.b)-share, 0))
		}
	}
	return bytes
}

// victims returns the connections to close. Nobody else is closed for the memory of living links, because their producers
// wait. Not all producers can wait, so a link is closed if the links alone exceed the limit by half. Nobody is closed for
// messages that are still on their way to the queues either. If producers wait at the limit, a reader that takes bytes gets a quarter more.
func (q *queues) victims(held, limit int64, producersWait bool) []queueSize {
	longestFirst := func(a, b queueSize) int { return cmp.Compare(b.bytes, a.bytes) }
	switch {
	case held < limit && (!producersWait || !q.further || held < limit/4*3): // a hard limit also frees the producers from stopped readers
	case q.pinned >= limit/2 && q.otherBytes >= min(q.linkBytes, limit/2) && len(q.others) > 0:
		own := ofLargestAccount(q.others)
		if q.critical {
			own = preferStopped(own)
		}
		slices.SortFunc(own, longestFirst)
		longest := own[0]
		patience := shedPatience // a busy host delays healthy readers too, but for less long
		for _, s := range own {
			if s.bytes >= longest.bytes/2 {
				patience = max(patience, s.idle/2)
			}
		}
		own = slices.DeleteFunc(own, func(s queueSize) bool { return s.idle < patience || s.bytes < longest.bytes/2 })
		if len(own) > 0 {
			return own[:1+len(own)/8]
		}
		if !producersWait || held >= max(limit+limit/4, q.spared) {
			return []queueSize{longest}
		}
	case q.linkBytes >= limit+limit/2 && len(q.links) > 0:
		return []queueSize{slices.MinFunc(q.links, longestFirst)}
	}
	return nil
}

// preferStopped keeps only the receivers that have stopped, if they hold most of the memory. Each of their shares can be smaller than
// the queue of a healthy reader.
func preferStopped(all []queueSize) []queueSize {
	isReading := func(s queueSize) bool { return s.idle < shedPatience }
	var reading, stopped int64
	for _, s := range all {
		if isReading(s) {
			reading += s.bytes
		} else {
			stopped += s.bytes
		}
	}
	if stopped <= max(reading, 0) {
		return all
	}
	return slices.DeleteFunc(all, isReading)
}

// ofLargestAccount keeps the queues of the account that has most bytes.
func ofLargestAccount(all []queueSize) []queueSize {
	sums := map[*memory.Account]int64{}
	largest := all[0].account
	for _, s := range all {
		sums[s.account] += s.bytes
		if sums[s.account] > sums[largest] {
			largest = s.account
		}
	}
	return slices.DeleteFunc(all, func(s queueSize) bool { return s.account != largest })
}
