package park

import (
	"sync/atomic"
	"time"
)

var (
	enabled atomic.Bool
	// unwatched is set when a goroutine leaves the poller, and cleared by Share.
	unwatched atomic.Bool
	// loadedUntil is the time since origin before which nothing parks, because a goroutine is heavy.
	loadedUntil atomic.Int64
)

// Enable lets the goroutines of this process park, if the system is Linux.
func Enable() { enabled.Store(possible) }

// Enabled reports whether goroutines park.
func Enabled() bool { return enabled.Load() }

// Share makes sure that parked goroutines do not have to wait for the caller. It is cheap unless a goroutine has left
// the poller since the last call. Any goroutine may call it.
func Share() {
	if unwatched.Load() && unwatched.CompareAndSwap(true, false) {
		go func() {}() // the runtime starts a thread for it, which then watches the poller
	}
}

const (
	// shareAfter is about the time that ten wake-ups of a thread take.
	shareAfter = 300 * time.Microsecond
	// A goroutine becomes heavy if it works for more than half of a window, and light if it works for less than a quarter.
	window = 50 * time.Millisecond
)

// Load measures the share of the time in which a goroutine works. That goroutine owns it. The zero value is light.
type Load struct {
	begun, woke time.Duration // of the window, and of the present work
	worked      time.Duration // in this window
	counted     time.Duration // the time up to which worked is complete
	heavy       bool
}

var origin = time.Now()

// Woke records the end of a sleep. Without this call, the sleep counts as work.
func (l *Load) Woke() {
	l.woke = time.Since(origin)
	l.counted = l.woke
}

// Continues records that the goroutine goes on without a sleep, see I2.
func (l *Load) Continues() {
	if !Enabled() {
		return
	}
	now := time.Since(origin)
	if l.count(now); now-l.woke > shareAfter {
		Share()
	}
}

// Sleeps records the beginning of a sleep, and reports whether the goroutine should park. Beside a heavy goroutine
// several threads run anyway, and a channel then wakes the others for less.
func (l *Load) Sleeps() (park bool) {
	if !Enabled() {
		return false
	}
	now := time.Since(origin)
	l.count(now)
	return int64(now) >= loadedUntil.Load()
}

// count adds the time since the last call of count or Woke to the work.
func (l *Load) count(now time.Duration) {
	l.worked, l.counted = l.worked+now-l.counted, now
	if span := now - l.begun; span >= window {
		if l.heavy = l.worked > span/2 || l.heavy && l.worked > span/4; l.heavy {
			loadedUntil.Store(int64(now + 2*window))
		}
		l.begun, l.worked = now, 0
	}
}
