package output

import "slices"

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

// Barrier holds the batches that wait for one log, oldest first.
type Barrier struct {
	set    *Set
	log    Log
	shared SharedLog // log, if it is one
	open   *batch    // collects the output of this turn; may be nil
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
	for _, b := range l.held {
		l.drop(b)
	}
	l.drop(l.open)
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

func (l *Barrier) openBatch() *batch {
	if l.open == nil {
		l.opened++
		l.open = l.set.newBatch()
		l.open.number = l.opened
		l.activate()
	}
	return l.open
}

func (l *Barrier) activate() {
	if !l.active {
		l.active, l.set.active = true, append(l.set.active, l)
	}
}

// seal ends the batch of this turn.
func (l *Barrier) seal() {
	b, mark, before := l.open, l.log.Mark(), l.sealed
	l.open = nil
	l.sealed = mark
	if mark > l.log.Safe() {
		l.callers += l.turnCallers
	}
	l.turnCallers = 0
	switch {
	case b == nil, l.closed:
		return
	case l.failed && b.wholeTurn && mark != before:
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

// Release sends batches in order, up to the first one that still has to wait. The owner of the log calls
// it when the log has advanced.
func (l *Barrier) Release() {
	n := 0
	safe := l.log.Safe()
	for ; n < len(l.held) && l.held[n].need <= safe && l.confirmed(l.held[n].round); n++ {
		l.bytes -= l.held[n].bytes
		l.set.held.Add(-l.held[n].bytes)
		l.set.send(l.held[n])
	}
	l.held = slices.Delete(l.held, 0, n)
	l.releaseTiming(safe)
	switch {
	case len(l.held) > 0:
		l.left = l.held[0].number - 1
	case l.open != nil:
		l.left = l.open.number - 1
	default:
		l.left = l.opened
	}
}

func (l *Barrier) confirmed(r Round) bool { return r == 0 || r <= l.shared.Confirmed() }

// empty reports whether the barrier holds no output.
func (l *Barrier) empty() bool { return l.open == nil && len(l.held) == 0 }
