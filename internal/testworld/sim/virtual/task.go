package virtual

import (
	"iter"
	"slices"
	"time"

	"peregrine/internal/base/step"
)

// task is a coroutine.
type task struct {
	name    string
	process *Process // set if it runs the steps of an actor, see Scheduler.MayBlock
	resume  func()
	stop    func()
	yield   func(struct{}) bool

	// While it is in Scheduler.waiters.
	done     func() bool
	deadline int64
}

// ended is the panic that unwinds a task when the run is over.
type ended struct{}

// Task returns the name of the running task, or "".
func (s *Scheduler) Task() string {
	if s.current == nil {
		return ""
	}
	return s.current.name
}

// Spawn runs f as a task.
func (s *Scheduler) Spawn(name string, f func()) { s.At(s.now, s.newTask(name, f).resume) }

func (s *Scheduler) newTask(name string, f func()) *task {
	t := &task{name: name}
	next, stop := iter.Pull(func(yield func(struct{}) bool) {
		t.yield = yield
		s.guarded(f)
		s.tasks = slices.DeleteFunc(s.tasks, func(o *task) bool { return o == t })
	})
	enter := func(run func()) {
		outer := s.current
		s.current = t
		s.Progress.Name.Store(&t.name)
		run()
		s.current = outer
	}
	t.resume = func() { enter(func() { next() }) }
	t.stop = func() { enter(stop) }
	s.tasks = append(s.tasks, t)
	return t
}

// suspend returns when the running task is resumed.
func (s *Scheduler) suspend() {
	if !s.current.yield(struct{}{}) {
		panic(ended{})
	}
}

// Sleep suspends the running task for a time.
func (s *Scheduler) Sleep(d time.Duration) {
	s.after(d, s.current.resume, s.current.process)
	s.suspend()
}

// Wait suspends the running task until done returns true, at most for limit. It returns the last
// result of done. done must change nothing.
func (s *Scheduler) Wait(limit time.Duration, done func() bool) bool {
	t := s.current
	deadline := s.now + int64(limit)
	for !done() {
		if limit >= Patience {
			deadline = max(deadline, s.excusedUntil+int64(limit))
		}
		if s.now >= deadline {
			return false
		}
		t.done = done
		t.deadline = deadline
		s.waiters = append(s.waiters, t)
		s.suspend()
		deadline = t.deadline // a leap of the clocks may have moved it
	}
	return true
}

// Excuse announces a fault that lasts for d. Waits of Patience or more count their limit from its end.
func (s *Scheduler) Excuse(d time.Duration) { s.excusedUntil = max(s.excusedUntil, s.now+int64(d)) }

// Excused returns the time until the last fault ends that Excuse has announced.
func (s *Scheduler) Excused() time.Duration { return time.Duration(max(s.excusedUntil-s.now, 0)) }

// wakeWaiters schedules the tasks whose wait is over. It returns the first deadline of the others.
func (s *Scheduler) wakeWaiters() int64 {
	next := step.Never
	left := s.waiters[:0]
	for _, t := range s.waiters {
		if t.deadline <= s.now || t.done() {
			s.At(s.now, t.resume)
			continue
		}
		next = min(next, t.deadline)
		left = append(left, t)
	}
	s.waiters = left
	return next
}

// MayBlock reports whether the running code may sleep in a file call, see step.Actor.Blocks.
func (s *Scheduler) MayBlock() bool { return s.current != nil && s.current.process != nil }
