package park

import (
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"peregrine/internal/base/machine/cpus"
)

// startPart runs step after each ring, until the test ends.
func startPart(t *testing.T, step func(*Bell)) *Bell {
	b := NewBell()
	var ended atomic.Bool
	var running sync.WaitGroup
	running.Go(func() {
		b.Run(func() {
			for b.Wait(); !ended.Load(); b.Wait() {
				step(b)
			}
		})
	})
	t.Cleanup(func() {
		ended.Store(true)
		b.Ring()
		running.Wait()
	})
	return b
}

// pinnedHost returns a bell that is pinned to the first allowed CPU, and all allowed CPUs.
func pinnedHost(t *testing.T) (*Bell, []int) {
	enable(t, monotonic)
	allowed, err := cpus.Allowed()
	if err != nil {
		t.Fatal(err)
	}
	b := NewBell()
	if err := b.Pin(allowed[0]); err != nil {
		t.Fatal(err)
	}
	return b, allowed
}

// serveUntil rings a part and serves it, until done returns true.
func serveUntil(t *testing.T, host, guest *Bell, done func() bool) {
	for end := monotonic() + time.Minute; !done(); {
		if monotonic() > end {
			t.Error("the condition does not hold after a minute")
			return
		}
		if guest.state.Load() == parked {
			guest.Ring()
		}
		host.Serve()
		host.AllowSpinning()
	}
}

// threadsOn counts the threads that may run on a CPU.
func threadsOn(t *testing.T, cpu int) (n int) {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		t.Error(err)
	}
	for _, thread := range threads {
		var set unix.CPUSet
		id, _ := strconv.Atoi(thread.Name())
		if unix.SchedGetaffinity(id, &set) == nil && set.IsSet(cpu) {
			n++
		}
	}
	return n
}

func TestAChainOfPartsRunsOnThePinnedThread(t *testing.T) {
	host, allowed := pinnedHost(t)
	var inRow atomic.Int32
	last := startPart(t, func(b *Bell) {
		own, _ := cpus.Allowed()
		if b.part.Load().isGuest() && b.Spin() && len(own) == 1 && own[0] == allowed[0] {
			inRow.Add(1)
		} else if inRow.Load() < 20 {
			inRow.Store(0)
		}
	})
	first := startPart(t, func(*Bell) { last.Ring() })
	host.Run(func() { serveUntil(t, host, first, func() bool { return inRow.Load() >= 20 }) })
}

// I2, I7: the guest blocks until its host has run again. The host then has its CPU, and no other thread has it.
func TestABlockedGuestDoesNotStopItsHost(t *testing.T) {
	warnings := map[string]func(*Bell){"none": func(*Bell) {}, "Leave": (*Bell).Leave, "Share": func(*Bell) { Share() }}
	for name, warn := range warnings {
		t.Run(name, func(t *testing.T) {
			host, allowed := pinnedHost(t)
			var pipe [2]int
			if err := unix.Pipe(pipe[:]); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { unix.Close(pipe[0]) })
			defer unix.Close(pipe[1])
			var blocked atomic.Bool
			guest := startPart(t, func(b *Bell) {
				if b.part.Load().isGuest() {
					warn(b)
					blocked.Store(true)
					_, _ = unix.Read(pipe[0], make([]byte, 1))
				}
			})
			host.Run(func() {
				serveUntil(t, host, guest, blocked.Load)
				serveUntil(t, host, guest, func() bool {
					own, _ := cpus.Allowed()
					return slices.Equal(own, allowed[:1]) && (len(allowed) == 1 || threadsOn(t, allowed[0]) == 1)
				})
			})
		})
	}
}

// I2: the host waits for a part that it has rung, and does not serve it.
func TestABlockedHostDoesNotStopItsGuests(t *testing.T) {
	host, _ := pinnedHost(t)
	ran := make(chan struct{}, 1)
	guest := startPart(t, func(*Bell) { ran <- struct{}{} })
	host.Run(func() {
		for queued := 0; queued < 3; <-ran {
			for guest.state.Load() != parked {
				runtime.Gosched()
			}
			host.Serve()
			guest.Ring()
			if host.part.Load().host.waiting.Load() {
				queued++
			}
		}
	})
}

// I2: a pinned shard that reads a file does not leave its guests to the watchdog.
func TestAHostThatSharesReleasesItsGuests(t *testing.T) {
	host, _ := pinnedHost(t)
	guest := startPart(t, func(*Bell) {})
	host.Run(func() {
		h := host.part.Load().host
		queued := func() bool {
			h.mu.Lock()
			defer h.mu.Unlock()
			return len(h.ready) > 0
		}
		const rounds = 20
		kept := 0
		for range rounds {
			for !queued() {
				host.Serve()
				guest.Ring()
			}
			Share()
			if queued() {
				kept++
			}
		}
		if kept > rounds/2 { // Share misses a host that has just moved to another processor
			t.Errorf("the guest waits for its host after %d of %d calls", kept, rounds)
		}
	})
}

// A loop for links would wait for each step and each file of a shard. The committer works for that shard anyway.
func TestALoopDoesNotPollOnTheThreadOfAShard(t *testing.T) {
	shard, _ := pinnedHost(t)
	shard.PollFor(time.Hour)
	shard.Run(func() {
		shard.AllowSpinning()
		for _, isLoop := range []bool{false, true} {
			b := NewBell()
			if isLoop {
				b.Host()
			}
			b.Run(func() {
				if b.MaySpin() == isLoop {
					t.Errorf("the part is a loop: %v; it may spin: %[1]v", isLoop)
				}
			})
		}
	})
}

// I7: threads that the pinned one has started leave its CPU.
func TestNewThreadsAreNotPinned(t *testing.T) {
	host, allowed := pinnedHost(t)
	release := make(chan struct{})
	defer close(release)
	host.Run(func() {
		var started atomic.Int32
		for n := range int32(30) {
			go func() {
				runtime.LockOSThread()
				defer runtime.UnlockOSThread()
				started.Add(1)
				<-release
			}()
			serveUntil(t, host, NewBell(), func() bool { return started.Load() > n })
		}
		serveUntil(t, host, NewBell(), func() bool { return len(allowed) == 1 || threadsOn(t, allowed[0]) == 1 })
	})
}

// Hosts ring one part in turn, and then serve it, sleep or poll. One lost wake-up stops the test.
func TestNoRingOfAHostIsLost(t *testing.T) {
	enable(t, monotonic)
	const hosts = 3
	work := make(chan func(), hosts)
	steps := 0
	guest := startPart(t, func(b *Bell) {
		steps++
		[]func(){b.Continues, b.Leave, Share, func() { b.Spin() }, runtime.Gosched}[steps%5]()
		b.part.Load().debtEnds.Store(0)
		for len(work) > 0 {
			(<-work)()
		}
	})
	var all sync.WaitGroup
	for range hosts {
		b := NewBell()
		b.Host()
		all.Go(func() {
			b.Run(func() {
				for n := range 1000 {
					var done atomic.Bool
					work <- func() {
						done.Store(true)
						b.Ring()
					}
					b.Poll()
					guest.Ring()
					for range n % 4 {
						b.AllowSpinning()
						b.Serve()
					}
					for !done.Load() {
						b.Wait()
					}
				}
			})
		})
	}
	all.Wait()
}

func TestAPollingOwnerSleepsOnlyAfterItsTime(t *testing.T) {
	b, _ := pinnedHost(t)
	b.PollFor(time.Hour)
	b.Run(func() {
		b.Ring()
		b.Wait()
		b.WaitFor(time.Millisecond)
		if b.timer != nil {
			t.Error("it has slept just after a ring")
		}
		b.rungAt -= time.Hour
		b.WaitFor(time.Millisecond)
		if b.timer == nil {
			t.Error("it polls after its time")
		}
	})
}

func TestAPinnedHostTakesOnlyPartsWithShortRuns(t *testing.T) {
	var p part
	now := time.Second
	check := func(runs int, run time.Duration, taken bool) {
		t.Helper()
		for range runs {
			p.resumedAt = now
			p.endRun(now + run)
			now += time.Second
		}
		if pinned, other := (&host{pinned: true}).takes(&p, now), new(host).takes(&p, now); pinned != taken || !other {
			t.Errorf("after %d runs of %v, a pinned host takes it: %v; another one: %v", runs, run, pinned, other)
		}
	}
	check(100, longRun/2, true)
	check(1, 50*time.Millisecond, true)
	check(1, time.Millisecond, false)
	check(100, 3*longRun, false)
	check(averageOf, longRun/2, true)
}

func TestAPartWithLongRunsIsNotBrief(t *testing.T) {
	var p part
	now := time.Second
	check := func(run, pause time.Duration, brief bool) {
		t.Helper()
		for range 1000 {
			p.resumedAt = now + pause
			now += pause + run
			p.endRun(now)
		}
		if p.brief(now) != brief {
			t.Errorf("runs of %v with pauses of %v: brief is %v", run, pause, !brief)
		}
	}
	check(longRun/2, 0, true)
	check(2*longRun, 2*longRun, false)
	check(2*longRun, 20*longRun, true)
}
