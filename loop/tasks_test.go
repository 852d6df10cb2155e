//go:build unix

package loop

import (
	"slices"
	"testing"
)

// TestPostedFromDrainWaits: work that posts its own continuation makes one step in each
// turn, so other events are handled between the steps.
func TestPostedFromDrainWaits(t *testing.T) {
	simRun(t, 1, 1, 0, func(s *sim) {
		l, steps := s.g.loops[0], 0
		var step func()
		step = func() {
			if steps++; steps < 5 {
				l.PostFrom(l, step)
			}
		}
		l.Post(step)
		for turn := 1; turn <= 5; turn++ {
			s.wake(0)
			if steps != turn {
				t.Fatalf("%d steps after %d turns", steps, turn)
			}
		}
	})
}

// TestTasksTakeTurns: a turn ends when its tasks have used it up. The others keep their
// order and run later, and functions of Post do not wait for them.
func TestTasksTakeTurns(t *testing.T) {
	bounded(t, 2, bounds{cost: 1 << 30, steps: 10, load: 1 << 30}, func(s *sim) {
		l, sub := s.g.loops[0], s.adopt(1, nil)
		var ran []int
		for i := range 9 {
			l.PostTask(func() {
				ran = append(ran, i)
				for range 5 {
					l.Queue(sub.conn, 0)
				}
			})
		}
		l.Post(func() { ran = append(ran, 100) })
		s.wake(0)
		if !slices.Equal(ran, []int{100, 0, 1}) {
			t.Fatalf("the first turn runs %v", ran)
		}
		for s.canWake(0) {
			before := len(ran)
			s.wake(0)
			if len(ran) > before+2 {
				t.Errorf("a turn runs %v", ran[before:])
			}
		}
		if !slices.Equal(ran, []int{100, 0, 1, 2, 3, 4, 5, 6, 7, 8}) {
			t.Errorf("tasks ran as %v", ran)
		}
	})
}

// TestTasksRunBeforeTheEnd: a group that stops still runs the tasks that it has accepted.
func TestTasksRunBeforeTheEnd(t *testing.T) {
	simRun(t, 1, 1, 0, func(s *sim) {
		l, ran := s.g.loops[0], 0
		for range 3 {
			l.PostTask(func() {
				if ran++; ran <= 3 {
					l.Later(func() { ran++ })
				}
			})
		}
		s.after = func() {
			if ran != 6 {
				t.Errorf("%d of 6 tasks ran", ran)
			}
		}
	})
}

// TestTasksSkipALateTurn: tasks do not prolong a turn that other work has used up. They run in the
// next one, even if that is late, too.
func TestTasksSkipALateTurn(t *testing.T) {
	simRun(t, 1, 1, 0, func(s *sim) {
		l, ran := s.g.loops[0], false
		l.PostTask(func() { ran = true })
		for turn := range 2 {
			l.Post(func() { s.sleep(parseTime) })
			s.wake(0)
			if ran != (turn == 1) {
				t.Errorf("after late turn %d, the task has run: %v", turn, ran)
			}
		}
	})
}
