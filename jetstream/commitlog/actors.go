package commitlog

import (
	"time"

	"peregrine/internal/base/park"
	"peregrine/internal/base/step"
)

// startActors is startGoroutines for a simulation.
func (l *Log) startActors(s step.Scheduler) timer {
	committer := &loopActor{bell: l.commit, work: l.Step, wakeAt: &l.wakeAt, awake: true}
	preparer := &loopActor{bell: l.preparer, work: l.Prepare, wakeAt: new(int64), awake: true}
	t := &timerActor{now: s.Now, at: step.Never, fire: l.onTimer}
	s.Add(step.Actor{Name: "log committer", Blocks: true, Due: committer.due, Step: committer.step})
	s.Add(step.Actor{Name: "log preparer", Blocks: true, Due: preparer.due, Step: preparer.step})
	s.Add(step.Actor{Name: "log timer", Due: t.due, Step: t.step})
	jobs := &jobActors{scheduler: s, next: map[*Writer]func(){}}
	l.spawn = jobs.spawn
	l.join = func() {
		committer.stopped, preparer.stopped = true, true
		s.Wait(func() bool { return !committer.awake && !preparer.awake && jobs.open == 0 })
	}
	return t
}

// loopActor is Log.loop as an actor.
type loopActor struct {
	bell    *park.Bell
	work    func() bool
	wakeAt  *int64
	awake   bool // it is in a step, or its last step found work
	stopped bool // the bell no longer wakes it
}

func (a *loopActor) due() int64 {
	switch {
	case a.awake || (!a.stopped && a.bell.Rung()):
		return step.Ready
	case a.stopped || *a.wakeAt == 0:
		return step.Never
	}
	return *a.wakeAt
}

func (a *loopActor) step(int64) {
	if !a.awake {
		a.bell.Clear()
		a.awake = true
	}
	a.awake = a.work()
}

// jobActors run the jobs of WriteDirects. A writer gets its actor with its first job.
type jobActors struct {
	scheduler step.Scheduler
	next      map[*Writer]func() // nil: the writer's actor has no further job
	open      int                // jobs that have not ended
}

func (a *jobActors) spawn(w *Writer, job func()) {
	_, known := a.next[w]
	a.next[w] = job
	a.open++
	if known {
		return
	}
	a.scheduler.Add(step.Actor{
		Name: "log file writer", Blocks: true,
		Due: func() int64 { return step.If(a.next[w] != nil) },
		Step: func(int64) {
			job := a.next[w]
			a.next[w] = nil
			job()
			a.open--
		},
	})
}

// timerActor is a timer in virtual time.
type timerActor struct {
	now  func() int64
	at   int64
	fire func()
}

// Reset implements timer.
func (t *timerActor) Reset(d time.Duration) bool {
	running := t.Stop()
	t.at = t.now() + int64(d)
	return running
}

// Stop implements timer.
func (t *timerActor) Stop() bool {
	running := t.at != step.Never
	t.at = step.Never
	return running
}

func (t *timerActor) due() int64 { return t.at }

func (t *timerActor) step(int64) {
	t.Stop()
	t.fire()
}
