package park

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// bothWays runs a test with an owner that waits on a channel, and with one that parks where that is possible.
func bothWays(t *testing.T, test func(*testing.T, *Bell)) {
	for _, name := range []string{"blocking", "parking"} {
		t.Run(name, func(t *testing.T) {
			b := NewBell()
			if name == "parking" {
				Enable()
				defer enabled.Store(false)
			}
			b.Open(true)
			defer b.Close()
			if want := possible && name == "parking"; (b.signal != nil) != want {
				t.Fatalf("the bell can park: %v, want %v", b.signal != nil, want)
			}
			test(t, b)
		})
	}
}

// Each ringer waits until the owner has seen its work, so one lost wake-up stops the test.
func TestNoRingIsLost(t *testing.T) {
	bothWays(t, func(t *testing.T, b *Bell) {
		const ringers, rounds = 4, 2000
		work := make(chan chan struct{}, ringers)
		var all sync.WaitGroup
		for range ringers {
			all.Go(func() {
				for range rounds {
					done := make(chan struct{})
					work <- done
					b.Ring()
					<-done
				}
			})
		}
		for seen, waits := 0, 0; seen < ringers*rounds; waits++ {
			b.WaitFor(time.Duration(waits%2) * time.Microsecond) // timeouts meet rings
			for ; len(work) > 0; seen++ {
				close(<-work)
			}
		}
		all.Wait()
	})
}

func TestAShorterTimeoutReplacesALongerOne(t *testing.T) {
	bothWays(t, func(t *testing.T, b *Bell) {
		go func() {
			for b.state.Load() == silent {
				runtime.Gosched()
			}
			b.Ring()
		}()
		b.WaitFor(time.Hour)
		for range 20 {
			b.WaitFor(time.Millisecond)
		}
	})
}

func TestABellWorksAfterClose(t *testing.T) {
	bothWays(t, func(t *testing.T, b *Bell) {
		b.Close()
		var rang atomic.Bool
		go func() { rang.Store(true); b.Ring() }()
		if b.Wait(); !rang.Load() || b.Rung() {
			t.Errorf("rang %v, still rung %v", rang.Load(), b.Rung())
		}
	})
}

func TestNothingParksBesideAHeavyGoroutine(t *testing.T) {
	loadedUntil.Store(0)
	defer loadedUntil.Store(0)
	var l Load
	now := time.Duration(0)
	for _, c := range []struct {
		percent int // of the time in which it works
		light   bool
	}{{5, true}, {40, true}, {80, false}, {40, false}, {10, true}} {
		for end := now + 5*window; now < end; {
			work := time.Duration(c.percent) * 10 * time.Microsecond
			l.count(now + work)
			now += time.Millisecond
			l.counted = now
		}
		if light := int64(now) >= loadedUntil.Load(); light != c.light {
			t.Errorf("at %d %%: light is %v", c.percent, light)
		}
	}
}
