package timers

import (
	"math"
	"testing"
	"time"
)

// testShard is a heap with a clock.
type testShard struct {
	Heap
	now int64
}

type testLog struct{ *testing.T }

func (l testLog) Noticef(format string, args ...any) { l.Logf(format, args...) }
func (l testLog) Warnf(format string, args ...any)   { l.Logf(format, args...) }
func (l testLog) Errorf(format string, args ...any)  { l.Logf(format, args...) }

func newTestShard(t *testing.T) *testShard { return &testShard{NewHeap(testLog{t}), 1e18} }

func (s *testShard) arm(at int64, o *testTicker) {
	o.owner = o
	s.Arm(&o.Timer, at, s.now)
}

// testTicker counts its ticks.
type testTicker struct {
	Timer
	ticks int
	do    func() (more bool)
}

func (o *testTicker) Fire() bool    { o.ticks++; return o.do() }
func (o *testTicker) Title() string { return "test" }

// Owners that keep asking for the past cost little, and other timers fire on time.
func TestTimersWithoutProgress(t *testing.T) {
	s := newTestShard(t)
	var stuck, ping, pong, healthy testTicker
	stuck.do = func() bool { s.arm(1, &stuck); return false }
	ping.do = func() bool { s.arm(math.MinInt64, &pong); return false }
	pong.do = func() bool { s.arm(0, &ping); return false }
	healthy.do = func() bool { s.arm(s.now+int64(time.Second), &healthy); return false }
	s.arm(0, &ping)
	s.arm(0, &healthy)
	const turns = 10_000
	for range turns {
		s.arm(1, &stuck) // as after any other event of the owner
		if s.Fire(s.now, nil) {
			t.Fatal("the shard is asked for another turn")
		}
		s.now += int64(time.Millisecond)
	}
	if stuck.ticks > 20 || ping.ticks > turns || healthy.ticks != 10 || s.Len() > 4 {
		t.Errorf("ticks: stuck %d, ping %d, healthy %d; %d timers", stuck.ticks, ping.ticks, healthy.ticks, s.Len())
	}
}

// Long work goes on without a pause, but in turns.
func TestTimersWithProgress(t *testing.T) {
	s := newTestShard(t)
	var busy testTicker
	busy.do = func() bool {
		if busy.ticks < 1000 {
			s.arm(0, &busy)
		}
		return busy.ticks < 1000
	}
	s.arm(0, &busy)
	turns := 1
	for ; s.Fire(s.now, nil); turns++ {
		s.now++
	}
	if busy.ticks != 1000 || turns != 1000/(turnRepeats+1)+1 {
		t.Errorf("%d ticks in %d turns", busy.ticks, turns)
	}
}

func TestMovedTimerStaysAheadOfABusyOwner(t *testing.T) {
	const step, heartbeat = int64(100e6), int64(5e9)
	h, timer := NewHeap(nil), New(nil)
	times := map[int64]bool{}
	for now := step; now <= 200*step; now += step {
		h.Move(&timer, now+heartbeat, now)
		at, _ := h.Next()
		if at <= now+step || at > now+heartbeat {
			t.Fatalf("at %d the timer is armed for %d", now, at)
		}
		times[at] = true
	}
	if len(times) > 20 {
		t.Errorf("the timer has moved %d times in 20 s", len(times))
	}
}
