package loop

import (
	"runtime"
	"sync/atomic"
	"time"
)

// TurnBounds are the upper limits of the classes in Stats.TurnTimes. The last class
// has no limit.
var TurnBounds = [...]time.Duration{
	100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond, time.Millisecond,
	2 * time.Millisecond, 5 * time.Millisecond, 10 * time.Millisecond, 100 * time.Millisecond,
}

const (
	// watchEvery is the total duration of short turns, or of the pauses between them, after
	// which the thread's clock is read again. A reading before each request would add
	// a tenth to its cost.
	watchEvery = 500 * time.Microsecond
	// After a quiet client's turn, a pause of up to watchEvery counts as quietPause, because the
	// thread sleeps for most of it.
	quietPause = 30 * time.Microsecond
	// yieldEvery is less than the 10 ms after which Go's scheduler interrupts a goroutine.
	yieldEvery = 8 * time.Millisecond
	// absurdTurn is the duration from which Config.LongTurn is called, at most once per
	// absurdPause.
	absurdTurn  = 50 * time.Millisecond
	absurdPause = time.Minute
)

// watch measures turns in CPU time of the loop's thread. Time in which the operating
// system runs other threads does not count.
type watch struct {
	// Owned by the loop.
	tid   int   // the thread at the last reading of its clock
	cpu   int64 // value of the thread's clock at the last reading
	since int64 // duration of all turns since the last reading
	apart int64 // time between these turns
	ended int64 // loop time at which the last turn ended
	slice int64 // loop time from which the loop has run without yielding
	told  int64 // loop time of the last call of LongTurn, 0 if there was none

	parked bool // since the last turn, see Rescheduled

	// Written by the loop, read by monitors.
	longest atomic.Int64
	busy    atomic.Int64                      // duration of all turns up to the last reading
	onCPU   atomic.Int64                      // the same in CPU time; a short turn counts with its duration
	classes [len(TurnBounds) + 1]atomic.Int64 // the first class is not counted, see Stats
}

// keepThread reserves the thread for the loop until releaseThread. Otherwise the scheduler
// could stop the loop within a turn and run other goroutines on the thread, and their time
// would count as that of the turn. Between turns the thread is free, because waking a loop
// with a thread of its own takes longer.
func (l *Loop) keepThread() {
	runtime.LockOSThread()
	if bell := l.polling.bell; bell != nil {
		bell.KeepCPU()
	}
	w := &l.watch
	pause := l.turnAt - w.ended
	switch {
	case pause >= int64(yieldEvery):
		w.slice = l.turnAt
	case w.parked || (pause < int64(watchEvery) && l.turn.quiet()):
		pause = min(pause, int64(quietPause))
	}
	w.parked = false
	if w.apart += pause; w.apart >= int64(watchEvery) {
		w.onCPU.Add(w.since)
		w.read()
		l.occupancy.measure(l.turnAt, w.busy.Load())
	}
}

// releaseThread also yields to Go's scheduler now and then. A loop that never does so is
// interrupted within a turn, or loses its processor while it waits. After the latter, the
// runtime's monitor thread wakes up fifty times.
func (l *Loop) releaseThread() {
	runtime.UnlockOSThread()
	if w := &l.watch; w.ended-w.slice >= int64(yieldEvery) {
		l.reschedule()
		w.slice, w.apart = w.ended, int64(watchEvery) // the next turn may have another thread
	}
}

// Pinned reports whether the loop has a thread and a CPU of its own.
func (l *Loop) Pinned() bool { return l.cpu >= 0 }

// Rescheduled tells the loop that its engine has given its thread to others, which is as good as a yield. That thread
// has little work, so even a longer pause counts as quietPause.
func (l *Loop) Rescheduled() {
	l.watch.slice = l.now()
	l.watch.parked = true
}

// read reads the thread's clock.
func (w *watch) read() {
	w.tid, w.cpu = threadTime()
	w.busy.Add(w.since)
	w.since, w.apart = 0, 0
}

// watchTurn records a turn of duration d; d includes time in which other threads used
// the CPU. Then the recorded time is at most twice watchEvery too long. On systems without
// clocks for threads, watchTurn records d.
func (l *Loop) watchTurn(d int64) {
	w := &l.watch
	w.ended = l.turnAt + d
	if w.since += d; w.since < int64(watchEvery) && d < int64(TurnBounds[0]) {
		l.writeSize.adapt(l.turn.largest, time.Duration(d))
		return
	}
	tid := w.tid
	cpu := w.cpu
	w.onCPU.Add(w.since - d)
	w.read()
	l.occupancy.measure(w.ended, w.busy.Load())
	same := tid == w.tid
	took := w.cpu - cpu
	if !same {
		return // the loop has moved to another thread with another clock, so the CPU time of this turn is unknown
	}
	took = min(took, d) // the CPU time may include earlier, shorter turns
	w.onCPU.Add(took)
	l.writeSize.adapt(l.turn.largest, time.Duration(took))
	if took > w.longest.Load() {
		w.longest.Store(took)
	}
	class := 0
	for class < len(TurnBounds) && took >= int64(TurnBounds[class]) {
		class++
	}
	w.classes[class].Store(w.classes[class].Load() + 1)
	if f := l.group.longTurn; f != nil && took >= int64(absurdTurn) && (w.told == 0 || l.turnAt-w.told >= int64(absurdPause)) {
		w.told = max(l.turnAt, 1)
		f(l, time.Duration(took))
	}
}

// turnTimes returns the number of turns in each class. turns is their total.
func (w *watch) turnTimes(turns int64) []int64 {
	out := make([]int64, len(w.classes))
	for i := 1; i < len(out); i++ {
		out[i] = w.classes[i].Load()
		turns -= out[i]
	}
	out[0] = max(turns, 0)
	return out
}
