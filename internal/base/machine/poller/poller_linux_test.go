package poller

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"
)

// The thread that has watched the runtime's timers wakes up in Wait, and then holds. The timer is another processor's.
func TestTimersOfIdleProcessorsFireDuringHolds(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	p, err := New()
	if err != nil {
		t.Fatal(err)
	}
	const timeout, tolerance = 10 * time.Millisecond, 3 * time.Second
	for round := range 30 {
		var set, fired atomic.Bool
		go func() {
			time.AfterFunc(timeout, func() { fired.Store(true) })
			set.Store(true)
		}()
		for !set.Load() {
		}
		begun := time.Now()
		for time.Since(begun) < timeout/10 { // the other processor becomes idle first
		}
		p.SetAlarm(timeout / 5)
		p.Wait()
		for !fired.Load() {
			if time.Since(begun) > timeout+tolerance {
				t.Fatalf("round %d: the timer stands still", round)
			}
			p.SetAlarm(100 * time.Microsecond)
			p.Hold(6 * time.Millisecond)
		}
	}
}

// I5 of package park: without the runtime's signal, the collection would wait for weeks.
func TestACollectionEndsAHold(t *testing.T) {
	p, err := New()
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for range 20 {
			runtime.GC()
		}
		p.Wake()
	}()
	for len(p.Hold(1<<50)) == 0 {
	}
}
