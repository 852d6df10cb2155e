package backpressure

import (
	"slices"
	"testing"
	"time"
)

type queue struct{ distance Distance }

func (q *queue) Pressure() Distance { return q.distance }

type timers struct{ due []func() }

func (t *timers) After(_ time.Duration, f func()) func() {
	t.due = append(t.due, f)
	return nil
}

func (t *timers) fire() {
	due := t.due
	t.due = nil
	for _, f := range due {
		f()
	}
}

func TestSenderWaitsForAllOfItsCauses(t *testing.T) {
	var (
		s     Sender
		w     Watch
		clock timers
		seen  []Distance
	)
	near, far := &queue{Local}, &queue{3}
	for range 2 {
		s.WaitFor(far)
		s.WaitFor(near)
		w.Start(&s, &clock, func() { seen = append(seen, s.Distance()) })
	}
	for i, ending := range []*queue{near, far} {
		clock.fire()
		if !s.Waits() || len(s.Causes()) != 2-i {
			t.Fatalf("step %d: the causes are %v", i, s.Causes())
		}
		ending.distance = None
		clock.fire()
	}
	near.distance = Local // no message has gone there since
	if !slices.Equal(seen, []Distance{3, None}) || s.Waits() || w.Running() || len(clock.due) > 0 {
		t.Errorf("changes %v, causes %v, %d timers", seen, s.Causes(), len(clock.due))
	}
}

func TestKnownCauseCostsNoAllocation(t *testing.T) {
	var s Sender
	full := &queue{Local}
	if n := testing.AllocsPerRun(10, func() { s.WaitFor(full); s.Waits() }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
