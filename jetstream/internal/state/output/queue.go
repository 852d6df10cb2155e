package output

import "peregrine/jetstream/internal/base/port"

// Queue is the output of one stream. All methods but AddLater copy their messages.
type Queue struct {
	set     *Set
	barrier *Barrier // nil if the stream has no log
	last    uint64   // number of the newest batch of the barrier with output of this queue
	safe    func() Mark
}

// Queue returns an empty queue whose output waits behind barrier. With a nil barrier, output leaves at the
// end of the turn.
func (s *Set) Queue(barrier *Barrier) Queue { return Queue{set: s, barrier: barrier} }

// SetSafe lets the queue's output overtake that of other queues. safe returns the mark up to which the records that the output depends on
// are safe. The barrier's log must not be a SharedLog.
func (q *Queue) SetSafe(safe func() Mark) { q.safe = safe }

// Add adds a message for a loop. The message waits for all changes up to the end of this turn.
func (q *Queue) Add(loop int, m *port.Outgoing) { q.set.add(q.batch(), loop, m) }

// Answer is a cheaper Add for a message that has only a subject and a payload. It includes CountCaller.
func (q *Queue) Answer(loop int, in port.Namespace, to, payload []byte) {
	q.set.open(q.batch(), loop, 1, len(payload)).Answer(in, to, payload)
	q.CountCaller()
}

// CountCaller counts a client that may send its next request when the output of this turn has left, see Barrier.TakeCallers.
func (q *Queue) CountCaller() {
	if l := q.barrier; l != nil {
		l.turnCallers++
		l.activate()
	}
}

// Then runs f on the shard at the moment when a message of Add would leave.
func (q *Queue) Then(f func()) {
	b := q.batch()
	b.calls = append(b.calls, f)
}

// ThenCommitted is Then for a function that reveals only what the log has recorded. It needs no confirmation of a SharedLog.
func (q *Queue) ThenCommitted(f func()) {
	b := q.batchAfter(WholeTurn)
	b.calls = append(b.calls, f)
}

// AddAfter is the exception to Add: the message waits only for mark, and for the earlier output of
// the queue. The caller must know that the message reveals no later change.
func (q *Queue) AddAfter(mark Mark, loop int, m *port.Outgoing) {
	q.set.add(q.batchAfter(mark), loop, m)
}

// AddLater is AddAfter for n messages with size bytes in all, which the loop formats. fill runs on the loop, or never. It
// passes the messages to add, and may use only memory that never changes. See Set.Spreads.
func (q *Queue) AddLater(mark Mark, loop, n, size int, fill func(add func(*port.Outgoing))) {
	q.set.open(q.batchAfter(mark), loop, n, size).(port.LaterBatch).AddLater(n+size/costBytes, fill)
}

// batchAfter returns the batch for output that waits for mark.
func (q *Queue) batchAfter(mark Mark) *batch {
	l := q.barrier
	if l == nil || (q.last <= l.left && mark <= l.log.Safe() && !l.closed) {
		return q.set.readyBatch()
	}
	b := l.openBatch(q)
	if mark == WholeTurn {
		b.wholeTurn = true
	} else {
		b.need = max(b.need, mark)
	}
	return b
}

// Overtake adds a message that leaves at the end of this turn, before the output that waits. The caller must know that all
// changes which the message reveals are safe, and that its order does not matter.
func (q *Queue) Overtake(loop int, m *port.Outgoing) { q.set.add(q.set.readyBatch(), loop, m) }

// Idle reports whether the queue holds no output, and all records of its log are safe.
func (q *Queue) Idle() bool {
	l := q.barrier
	return q.set.ready == nil && (l == nil || q.last <= l.left) && q.Safe()
}

// Holds reports whether output of the queue waits for its log.
func (q *Queue) Holds() bool { return q.barrier != nil && q.last > q.barrier.left && !q.barrier.closed }

// Safe reports whether all records of the queue's log are safe. Output may still wait for a confirmation.
func (q *Queue) Safe() bool {
	l := q.barrier
	return l == nil || (l.log.Mark() == l.log.Safe() && !l.closed)
}

// Gaps returns a number that grows when a failed log drops output. Later output is still sent, so a multi-message answer
// must stop when the number changes.
func (q *Queue) Gaps() uint64 {
	if q.barrier == nil {
		return 0
	}
	return q.barrier.gaps
}

// batch returns the batch for output that waits for the whole turn.
func (q *Queue) batch() *batch {
	if q.barrier == nil {
		return q.set.readyBatch()
	}
	b := q.barrier.openBatch(q)
	b.wholeTurn = true
	b.answers = true
	return b
}
