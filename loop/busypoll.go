package loop

import (
	"math"
	"runtime"
	"time"

	"peregrine/internal/base/machine"
)

// PollAlways is the value of Config.BusyPoll with which loops never sleep.
const PollAlways = time.Duration(math.MaxInt64)

// busyPoll calls look until it returns true, or until the loop has not read or written for
// the time in Config.BusyPoll. Timers do not prolong that time, so an idle loop sleeps.
func (l *Loop) busyPoll(look func() bool) bool {
	p, w := &l.polling, &l.watch
	for !look() {
		now := l.now()
		if p.busy != PollAlways && (p.activeAt == 0 || now-p.activeAt >= int64(p.busy)) {
			return false
		}
		if now-w.slice >= int64(p.slice) {
			l.yield()
		}
		if l.group.pollsOnAllCPUs { // other threads would wait for the end of the loop's time slice
			machine.YieldThread()
		}
	}
	return true
}

// yield lets Go's scheduler run other goroutines on the loop's processor. If the loops can
// occupy all processors, other goroutines depend on that, and the loop yields often.
func (l *Loop) yield() {
	runtime.Gosched()
	l.watch.slice, l.watch.apart = l.now(), int64(watchEvery) // the next turn may have another thread
	l.polling.slice = yieldEvery
	if runtime.GOMAXPROCS(0) <= len(l.group.loops) {
		l.polling.slice = pollTime
	}
}
