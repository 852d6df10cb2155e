package loop

import (
	"math"
	"runtime"
	"time"

	"peregrine/internal/base/machine"
	"peregrine/internal/base/machine/cpus"
	"peregrine/internal/base/park"
)

// PollAlways is the value of Config.BusyPoll with which loops never sleep.
const PollAlways = time.Duration(math.MaxInt64)

// configurePolling applies Config.BusyPoll. Beside pinned loops, the others poll only if they can use the threads of those.
func (l *Loop) configurePolling(cfg *Config) {
	p := &l.polling
	if park.Enabled() {
		p.bell = l.engine.Bell()
	}
	p.guest = l.cpu < 0 && len(cfg.PinCPUs) > 0
	if !p.guest || p.bell != nil {
		p.busy = cfg.BusyPoll
	}
}

// pin gives the loop its CPU.
func (l *Loop) pin() error {
	if bell := l.polling.bell; bell != nil {
		return bell.Pin(l.cpu)
	}
	return cpus.Pin(l.cpu)
}

// busyPoll calls look until it returns true, or until the loop has not read or written for
// the time in Config.BusyPoll. Timers do not prolong that time, so an idle loop sleeps.
func (l *Loop) busyPoll(look func() bool) bool {
	p := &l.polling
	w := &l.watch
	for {
		if p.guest {
			hosted := p.bell.Spin()
			l.Rescheduled()
			if !hosted {
				return false
			}
		} else if p.bell != nil {
			p.bell.AllowSpinning()
		}
		if look() {
			return true
		}
		now := l.now()
		if p.busy != PollAlways && (p.activeAt == 0 || now-p.activeAt >= int64(p.busy)) {
			return false
		}
		if now-w.slice >= int64(p.slice) {
			l.yield()
		}
		if !p.guest && l.group.pollsOnAllCPUs { // other threads would wait for the end of the loop's time slice
			machine.YieldThread()
		}
	}
}

// leavesProcessor reports whether other goroutines have a processor while all loops are busy.
func (g *Group) leavesProcessor() bool { return runtime.GOMAXPROCS(0) > len(g.loops) }

// reschedule passes through Go's scheduler.
func (l *Loop) reschedule() {
	if l.Pinned() && l.polling.bell != nil && l.group.leavesProcessor() {
		park.Yield()
	} else {
		runtime.Gosched()
	}
}

// yield lets Go's scheduler run other goroutines on the loop's processor. If the loops can
// occupy all processors, other goroutines depend on that, and the loop yields often.
func (l *Loop) yield() {
	l.reschedule()
	l.watch.slice, l.watch.apart = l.now(), int64(watchEvery) // the next turn may have another thread
	l.polling.slice = yieldEvery
	if !l.group.leavesProcessor() {
		l.polling.slice = pollTime
	}
}
