package loop

import (
	"runtime"
	"testing"
	"time"
)

// A reading costs system calls, and a loop that parks has pauses of any length between its turns.
func TestParkedLoopRarelyReadsTheClockOfItsThread(t *testing.T) {
	const turns, pause = 1000, 4 * watchEvery
	readings := func(parks bool) (n int) {
		l := &Loop{group: &Group{start: time.Now()}}
		for range turns {
			if parks {
				l.Rescheduled()
			}
			l.turnAt += int64(pause)
			l.keepThread()
			runtime.UnlockOSThread()
			l.watch.ended = l.turnAt
			if l.watch.apart == 0 {
				n++
			}
		}
		return n
	}
	if parked, other := readings(true), readings(false); parked == 0 || parked > turns/10 || other != turns {
		t.Errorf("%d readings in %d turns of a parked loop, and %d of another one", parked, turns, other)
	}
}
