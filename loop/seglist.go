package loop

import (
	"unsafe"

	"peregrine/internal/base/memory"
)

// takeList gives an idle queue, which has no list, one of the loop's spare lists.
func (q *Queue) takeList(l *Loop) {
	if n := len(l.segSpare); n > 0 {
		q.setList(l, l.segSpare[n-1])
		l.segSpare[n-1] = nil
		l.segSpare = l.segSpare[:n-1]
		l.segRoom -= cap(q.segs)
	} else {
		l.segGrown++ // lists of different sizes do not all grow in the same turn
		q.setList(l, make([]seg, 0, 8+l.segGrown%8))
	}
}

// push adds s to the list of segments.
func (q *Queue) push(l *Loop, s seg) {
	if q.segs == nil {
		q.takeList(l)
	}
	if len(q.segs) == cap(q.segs) && q.head > len(q.segs)/2 {
		// Sent segments are removed, because the list of a queue that is never empty
		// would otherwise grow without end.
		n := copy(q.segs, q.segs[q.head:])
		clear(q.segs[n:])
		q.segs = q.segs[:n]
		q.head = 0
	}
	switch room := cap(q.segs) - len(q.segs); {
	case room == 0:
		q.grow(l)
	case room == growAhead && q.conn != nil && q == &q.conn.out && (q.conn.blocked || q.conn.later):
		l.growLater(q)
	}
	q.segs = append(q.segs, s)
}

// grow replaces the list of segments by a longer one. The receivers of one subject fill their lists
// at the same pace. So lists get different sizes, and long ones begin at different places: otherwise
// all of them would grow, or reach a new page of memory, in the same turn.
func (q *Queue) grow(l *Loop) {
	const segsInPage = 4096 / int(unsafe.Sizeof(seg{}))
	l.segGrown++
	unsent := q.segs[q.head:]
	head := 0
	n := len(unsent)
	if n >= segsInPage/2 {
		head = int(l.segGrown) % min(n/2, segsInPage)
	}
	q.setList(l, append(make([]seg, head, head+n+2*growAhead+n*(4+int(l.segGrown%16))/16), unsent...))
	q.head = head
}

// growAhead is the free room, in segments, at which the list of a queue that waits to be written is due to grow.
const growAhead = 4

// growLater leaves the growth of a list to a task. A turn that queues a message for a thousand receivers
// cannot end before the last one, and new memory for their lists would be most of its cost.
func (l *Loop) growLater(q *Queue) {
	if l.growing = append(l.growing, q); len(l.growing) == 1 {
		l.Later(l.growLists)
	}
}

func (l *Loop) growLists() {
	for i, q := range l.growing {
		if i > 0 && l.Overdue() {
			n := copy(l.growing, l.growing[i:])
			clear(l.growing[n:])
			l.growing = l.growing[:n]
			l.Later(l.growLists)
			return
		}
		if !q.empty() && cap(q.segs)-len(q.segs) <= growAhead {
			q.grow(l)
		}
	}
	clear(l.growing)
	l.growing = l.growing[:0]
}

const (
	segRoomMax = 1 << 16 // segments for which the spare lists of a loop have room
	segListMax = 4096    // longer lists are not kept
)

// spareSegsWithin returns the room of the spare lists of one loop. Under a hard limit, all loops together keep a 64th of the heap.
func spareSegsWithin(b *memory.Budget, loops int) int {
	if !b.Hard() {
		return segRoomMax
	}
	return int(min(b.Heap()/64/int64(loops)/int64(unsafe.Sizeof(seg{})), segRoomMax))
}

// reset returns the list of segments, which is empty, to the loop.
func (q *Queue) reset(l *Loop) {
	if n := cap(q.segs); n > 0 && l.segRoom+n <= l.group.spareSegs && n <= segListMax {
		l.segSpare = append(l.segSpare, q.segs[:0])
		l.segRoom += n
	}
	q.setList(l, nil)
	q.head = 0
	q.class = 0
	q.tail = nil
}

// setList replaces the list of segments. Lists count as outbound memory: if many receivers share small
// messages, their lists are much larger than the messages.
func (q *Queue) setList(l *Loop, segs []seg) {
	l.chunks.held += int64(cap(segs)-cap(q.segs)) * int64(unsafe.Sizeof(seg{}))
	q.segs = segs
}
