package park

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// window is the least time over which load and wake-ups are measured.
	window = 50 * time.Millisecond
	// The process is heavy above heavyPercent of one processor. The same work costs up to half as much again on several threads, so
	// the state is stable. A lower limit for the way back would keep a process heavy that is busy only because of that cost.
	heavyPercent = 80
)

// load tells from the CPU time of the process whether one thread is enough. Any goroutine may use it.
type load struct {
	cpuTime func() time.Duration
	begun   atomic.Int64 // of the window
	heavy   atomic.Bool

	mu   sync.Mutex    // held while a window ends
	used time.Duration // cpuTime at begun
}

func (l *load) light(now time.Duration) bool {
	if now-time.Duration(l.begun.Load()) >= window && l.mu.TryLock() {
		l.measure(now)
		l.mu.Unlock()
	}
	return !l.heavy.Load()
}

func (l *load) measure(now time.Duration) {
	span := now - time.Duration(l.begun.Load())
	if span < window { // another goroutine has ended the window
		return
	}
	used := l.cpuTime()
	percent := (used - l.used) / (span / 100)
	l.heavy.Store(percent > heavyPercent)
	l.used = used
	l.begun.Store(int64(now))
}

// While the carrier holds, the runtime's monitor thread wakes 100 times a second. Otherwise each wake-up passes Go's
// scheduler, and each write to the disk wakes the monitor twice or more. The rates are events in a second.
const (
	// The carrier holds from holdFrom on, and down to half of that.
	holdFrom = 400
	// The end of a write counts as writeEvents further events.
	writeEvents = 4
)

// pace measures the rate of the carrier's events. The carrier owns it.
type pace struct {
	begun  time.Duration
	events int // since begun
	holds  bool
}

// update sets holds if enough time has passed.
func (p *pace) update(now time.Duration) {
	if span := now - p.begun; span >= 4*window {
		rate := int(time.Duration(p.events) * time.Second / span)
		*p = pace{begun: now, holds: rate >= holdFrom || (p.holds && rate >= holdFrom/2)}
	}
}
