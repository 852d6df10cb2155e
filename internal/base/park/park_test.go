package park

import (
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// enable gives the test a carrier of its own, which sees the CPU time that cpuTime returns.
func enable(t *testing.T, cpuTime func() time.Duration) *carrier {
	c, err := startCarrier(cpuTime)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip("parts park only on Linux")
	} else if err != nil {
		t.Fatal(err)
	}
	shared.Store(c)
	t.Cleanup(func() { shared.Store(nil) })
	return c
}

func noTime() time.Duration { return 0 }

// allWays runs a test as an owner that waits on a channel, as one that parks, and as one that changes between the two.
func allWays(t *testing.T, test func(*testing.T, *Bell)) {
	for _, name := range []string{"blocking", "parking", "changing"} {
		t.Run(name, func(t *testing.T) {
			if name != "blocking" {
				enable(t, noTime)
			}
			var disturber sync.WaitGroup
			var ended atomic.Bool
			disturber.Go(func() {
				for n := 0; name == "changing" && !ended.Load(); n++ {
					shared.Load().load.heavy.Store(n%64 < 16)
					Share()
					runtime.Gosched()
				}
			})
			b := NewBell()
			b.Run(func() { test(t, b) })
			ended.Store(true)
			disturber.Wait()
		})
	}
}

// Each ringer waits until the owner has seen its work, so one lost wake-up stops the test.
func TestNoRingIsLost(t *testing.T) {
	allWays(t, func(t *testing.T, b *Bell) {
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
	allWays(t, func(t *testing.T, b *Bell) {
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

func TestABellWorksAfterRun(t *testing.T) {
	enable(t, noTime)
	b := NewBell()
	b.Run(func() { b.WaitFor(time.Microsecond) })
	var rang atomic.Bool
	go func() { rang.Store(true); b.Ring() }()
	b.Wait()
	if !rang.Load() || b.Rung() {
		t.Errorf("rang %v, still rung %v", rang.Load(), b.Rung())
	}
}

func TestNothingParksBesideAHeavyGoroutine(t *testing.T) {
	var now, used time.Duration
	l := load{cpuTime: func() time.Duration { return used }}
	for _, c := range []struct {
		percent time.Duration // of one processor
		light   bool
	}{{5, true}, {60, true}, {90, false}, {800, false}, {70, true}, {30, true}} {
		for end := now + 2*window; now < end; now += time.Millisecond {
			used += c.percent * time.Millisecond / 100
			l.light(now)
		}
		if light := l.light(now); light != c.light {
			t.Errorf("at %d %%: light is %v", c.percent, light)
		}
	}
}

// I5: the heartbeats of an idle server do not keep the carrier holding.
func TestTheCarrierHoldsOnlyWhileItWakesOften(t *testing.T) {
	var p pace
	var now time.Duration
	for _, c := range []struct {
		rate  int
		holds bool
	}{{30, false}, {holdFrom * 3 / 4, false}, {2 * holdFrom, true}, {holdFrom * 3 / 4, true}, {100, false}} {
		for range c.rate {
			now += time.Second / time.Duration(c.rate)
			p.events++
			p.update(now)
		}
		if p.holds != c.holds {
			t.Errorf("at %d wake-ups a second: holds is %v", c.rate, p.holds)
		}
	}
}

// I2: each of these parts waits for another one without leaving.
func TestAStuckPartStopsNoOther(t *testing.T) {
	enable(t, noTime)
	for name, wait := range map[string]func(chan struct{}){
		"channel": func(done chan struct{}) { <-done },
		"work": func(done chan struct{}) {
			for len(done) == 0 {
				runtime.Gosched()
			}
		},
	} {
		t.Run(name, func(*testing.T) {
			stuck, other, done := NewBell(), NewBell(), make(chan struct{}, 1)
			go other.Run(func() { other.Park(); done <- struct{}{} })
			stuck.Run(func() {
				stuck.WaitFor(time.Microsecond)
				other.Ring()
				wait(done)
			})
		})
	}
}

// A loop is locked to its thread during each turn.
func TestAPanicNamesItsPlace(t *testing.T) {
	const variable = "PARK_TEST_LOCKS"
	enable(t, noTime)
	if locks, err := strconv.Atoi(os.Getenv(variable)); err == nil {
		b := NewBell()
		b.Run(func() {
			b.WaitFor(time.Microsecond)
			failWithLocks(locks)
		})
		return
	}
	for locks := range 3 {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=1m")
		child.Env = append(os.Environ(), fmt.Sprint(variable, "=", locks), "GOTRACEBACK=single")
		out, err := child.CombinedOutput()
		if text := string(out); err == nil || !strings.Contains(text, "panic: the reason") || !strings.Contains(text, "park.failWithLocks") {
			t.Errorf("with %d locks: %v\n%s", locks, err, text)
		}
	}
}

func failWithLocks(locks int) {
	for range locks {
		runtime.LockOSThread()
	}
	panic("the reason")
}

func TestTimers(t *testing.T) {
	allWays(t, func(t *testing.T, b *Bell) {
		fired := make(chan string, 3)
		start := func(name string, d time.Duration) Timer { return AfterFunc(d, func() { fired <- name }) }
		never, stopped, moved := start("never", math.MaxInt64), start("stopped", time.Hour), start("moved", time.Hour)
		if !stopped.Stop() || stopped.Stop() {
			t.Error("Stop does not tell whether the timer ran")
		}
		for i := range 20 {
			if running := moved.Reset(time.Duration(i-1) * 50 * time.Microsecond); running != (i == 0) {
				t.Errorf("Reset %d returns %v", i, running)
			}
			if name := <-fired; name != "moved" {
				t.Errorf("the timer %q has fired", name)
			}
		}
		if !never.Stop() {
			t.Error("the longest timer has fired")
		}
	})
}
