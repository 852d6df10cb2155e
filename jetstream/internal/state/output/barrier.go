package output

import (
	"cmp"
	"slices"
)

// A Mark is a position in a Log.
type Mark uint64

// Log is the part of a journal that output waits for.
type Log interface {
	// Mark returns the mark of the newest record.
	Mark() Mark
	// Safe returns the mark up to which all records survive a crash.
	Safe() Mark
}

// WholeTurn is the mark for Queue.AddAfter that stands for the newest mark at the end of the turn.
const WholeTurn = ^Mark(0)

// A Round counts the confirmations of a SharedLog.
type Round uint64

// SharedLog is a Log that another server may take over without notice. An answer of Queue.Add then could
// report an outdated state, so it also waits until the servers have confirmed the writer of the log.
type SharedLog interface {
	Log
	// Confirm starts a confirmation. It returns 0 if the records of this turn prove as much.
	Confirm() Round
	// Confirmed returns the newest round that has ended.
	Confirmed() Round
}

// overtakingLog is a Log in which the records of one queue can become safe before earlier ones of others, see Queue.SetSafe.
type overtakingLog interface {
	// Overtakes reports whether that is likely at present. Queues then share no batches.
	Overtakes() bool
}

// Barrier holds the batches that wait for one log, oldest first.
type Barrier struct {
	set    *Set
	log    Log
	shared SharedLog // log, if it is one
	open   []*batch  // collect the output of this turn: one for all queues, or one for each
	apart  bool      // each queue has its own batch in this turn
	held   []*batch
	timed  []Publishes // handled publishes whose latency is still being measured
	bytes  int64       // size of held
	opened uint64      // number of the newest batch
	left   uint64      // all batches up to this number were sent or dropped
	needed Mark        // the highest mark that a batch has waited for
	active bool        // the barrier is in Set.active

	turnCallers int // clients that may send again when this turn's output has left
	callers     int // of earlier turns, whose answers wait

	closed  bool
	dropped []Waiter // of the batches that Close has dropped
	failed  bool
	sealed  Mark   // if failed: the log's mark at the end of the last turn
	gaps    uint64 // counts the drops of output because the log has failed
}

// NewBarrier returns a barrier for the output that waits for log.
func (s *Set) NewBarrier(log Log) *Barrier {
	shared, _ := log.(SharedLog)
	return &Barrier{set: s, log: log, shared: shared}
}

// Close drops the held output and all later output of the barrier's queues, with their functions.
func (l *Barrier) Close() {
	for _, b := range append(l.held, l.open...) {
		l.dropped = append(l.dropped, b.owed...)
	}
	l.set.held.Add(-l.bytes)
	l.timed = nil
	l.closed, l.open, l.held, l.bytes = true, nil, nil, 0
}

// Held returns the size of the output of earlier turns that waits in the barrier.
func (l *Barrier) Held() int64 { return l.bytes }

// Needed returns the highest mark that the output of earlier turns has waited for.
func (l *Barrier) Needed() Mark { return l.needed }

// TakeCallers returns the number of clients whose answers have begun to wait for the log since the last call.
func (l *Barrier) TakeCallers() int {
	n := l.callers
	l.callers = 0
	return n
}

// Fail reports that no further record of the log becomes safe.
func (l *Barrier) Fail() {
	l.failed, l.sealed = true, l.log.Mark()
	l.activate()
	first := slices.IndexFunc(l.held, func(b *batch) bool { return b.need > l.log.Safe() })
	if first < 0 {
		return
	}
	for _, b := range l.held[first:] { // a later batch may have the rest of an answer
		l.bytes -= b.bytes
		l.set.held.Add(-b.bytes)
	}
	l.held = slices.Delete(l.held, first, len(l.held))
	l.gaps++
}

// openOf returns the batch of this turn that has output of q, or nil.
func (l *Barrier) openOf(q *Queue) *batch {
	if later := l.opened - q.last; later < uint64(len(l.open)) {
		return l.open[len(l.open)-1-int(later)]
	}
	return nil
}

// openBatch returns the batch for the output of q in this turn.
func (l *Barrier) openBatch(q *Queue) *batch {
	if len(l.open) == 0 {
		log, ok := l.log.(overtakingLog)
		l.apart = ok && log.Overtakes()
	} else if !l.apart {
		q.last = l.opened
	}
	b := l.openOf(q)
	if b == nil {
		l.opened++
		b = l.set.newBatch()
		b.number = l.opened
		if l.apart {
			b.safe, b.follows = q.safe, q.last
		}
		q.last = b.number
		l.open = append(l.open, b)
		l.activate()
	}
	return b
}

func (l *Barrier) activate() {
	if !l.active {
		l.active, l.set.active = true, append(l.set.active, l)
	}
}

// seal ends the batches of this turn.
func (l *Barrier) seal() {
	mark := l.log.Mark()
	for _, b := range l.open {
		l.hold(b, mark)
	}
	l.open = slices.Delete(l.open, 0, len(l.open))
	l.sealed = mark
	if mark > l.log.Safe() {
		l.callers += l.turnCallers
	}
	l.turnCallers = 0
}

// hold makes a batch of this turn wait. mark is the log's newest one.
func (l *Barrier) hold(b *batch, mark Mark) {
	switch {
	case l.closed:
		return
	case l.failed && b.wholeTurn && mark != l.sealed:
		l.gaps++
		return
	case l.failed:
		b.need = 0
	case b.wholeTurn:
		b.need = mark
		if b.answers && l.shared != nil {
			b.round = l.shared.Confirm()
		}
	}
	l.held = append(l.held, b)
	l.needed = max(l.needed, b.need)
	l.bytes += b.bytes
	l.set.held.Add(b.bytes)
}

// Release sends the batches that need not wait any longer. The owner of the log calls it when the log has advanced.
func (l *Barrier) Release() {
	safe := l.log.Safe()
	kept := 0
	for _, b := range l.held {
		if (kept == 0 && b.need <= safe && l.confirmed(b.round)) || b.overtakes(l.held[:kept]) {
			l.bytes -= b.bytes
			l.set.held.Add(-b.bytes)
			l.set.send(b)
		} else {
			l.held[kept] = b
			kept++
		}
	}
	l.held = slices.Delete(l.held, kept, len(l.held))
	l.releaseTiming(safe)
	l.left = l.opened - uint64(len(l.open))
	if kept > 0 {
		l.left = l.held[0].number - 1
	}
}

// overtakes reports whether the batch may leave before earlier ones that still wait.
func (b *batch) overtakes(earlier []*batch) bool {
	if b.safe == nil || b.need > b.safe() {
		return false
	}
	_, waits := slices.BinarySearchFunc(earlier, b.follows, func(e *batch, number uint64) int { return cmp.Compare(e.number, number) })
	return !waits
}

func (l *Barrier) confirmed(r Round) bool { return r == 0 || r <= l.shared.Confirmed() }

// empty reports whether the barrier holds no output.
func (l *Barrier) empty() bool { return len(l.open) == 0 && len(l.held) == 0 }
