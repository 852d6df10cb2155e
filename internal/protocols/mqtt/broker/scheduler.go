package broker

import (
	"time"

	"peregrine/internal/base/minheap"
)

// scheduler has the sessions with work for the end of the present step, or for a later time.
type scheduler struct {
	*env

	timers  minheap.Heap[*session]
	touched []*session // may be able to send
}

// touch lets s send at the end of the step, so that many acknowledgements cause one read.
func (sch *scheduler) touch(s *session) {
	if !s.touched {
		s.touched = true
		sch.touched = append(sch.touched, s)
	}
}

func (sch *scheduler) wakeIn(s *session, d time.Duration) { sch.wakeAt(s, sch.now.Nanos+int64(d)) }

// wakeAt calls wake at that time or earlier. Each call of wake schedules all that is still to come.
func (sch *scheduler) wakeAt(s *session, at int64) {
	switch {
	case s.due == 0:
		s.due = at
		minheap.Push(&sch.timers, s)
	case at < s.due:
		s.due = at
		minheap.Fix(sch.timers, s.index)
	}
}

// cancel removes the timer of s.
func (sch *scheduler) cancel(s *session) {
	if s.due != 0 {
		minheap.Remove(&sch.timers, s.index)
		s.due = 0
	}
}

// hasDue reports whether the time of a timer has come.
func (sch *scheduler) hasDue() bool { return len(sch.timers) > 0 && sch.timers[0].due <= sch.now.Nanos }

// takeDue removes the first timer, and returns its session.
func (sch *scheduler) takeDue() *session {
	s := minheap.Pop(&sch.timers)
	s.due = 0
	return s
}
