package commitlog

import (
	"crypto/rand"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/park"
)

// This file has all goroutines, clocks and system randomness of the package. A log with
// Options.Scheduler and Options.Identity uses none of them; see actors.go.

// startGoroutines starts the committer and the preparer, and returns the timer for Tick.
func (l *Log) startGoroutines() timer {
	var running sync.WaitGroup
	l.join = running.Wait
	l.spawn = func(_ *Writer, job func()) { running.Go(job) }
	l.helpers = make(chan struct{}, helpersMax)
	opened := make(chan struct{})
	running.Go(func() {
		l.commit.Run(func() {
			l.openAsync()
			defer l.closeAsync()
			close(opened)
			l.loop(l.commit, l.Step, &l.wakeAt)
		})
	})
	<-opened
	running.Go(func() { l.loop(l.preparer, l.Prepare, new(int64)) })
	return park.AfterFunc(time.Hour, l.onTimer)
}

// loop works until there is nothing to do, and then waits for the bell, or until the time that work has set in wakeAt.
func (l *Log) loop(b *park.Bell, work func() bool, wakeAt *int64) {
	for {
		for work() {
			b.Continues()
		}
		if l.stop.Load() {
			return
		}
		if *wakeAt == 0 {
			b.Wait()
		} else {
			b.WaitFor(time.Duration(max(*wakeAt-l.now(), 1)))
		}
	}
}

// helpersMax limits the goroutines that help with the files of Directs. Each may hold a thread, and a buffer of its Direct.
const helpersMax = 7

// inParallel calls f for 0 to n-1, on the caller's goroutine and on as many others as helpers has room for.
func inParallel(helpers chan struct{}, n int, f func(i int)) {
	var taken atomic.Int64
	work := func() {
		for i := taken.Add(1); i <= int64(n); i = taken.Add(1) {
			f(int(i - 1))
		}
	}
	var running sync.WaitGroup
	for range min(n-1, cap(helpers)) {
		select {
		case helpers <- struct{}{}:
			running.Go(func() {
				work()
				<-helpers
			})
		default:
		}
	}
	work()
	running.Wait()
}

// clockStart lies before the start of the process, so that monotonic is never 0.
var clockStart = time.Now().Add(-time.Second)

func monotonic() time.Duration { return time.Since(clockStart) }

// background runs f on a goroutine of its own.
func background(f func()) { go f() }

// randomIdentity is the default of Options.Identity.
func randomIdentity() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return little.Uint64(b[:])
}
