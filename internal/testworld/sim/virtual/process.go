package virtual

import (
	"runtime/debug"
	"slices"
	"time"

	"peregrine/internal/base/step"
)

// Patience is the virtual time after which a missing answer or an unfinished wait is a failure.
// It is much longer than any fault lasts, see Scheduler.Excuse for the others.
const Patience = 90 * time.Second

// restlessSteps is the number of steps without a sleep after which an actor counts as spinning.
const restlessSteps = 100_000

// A Process has the actors of one run of a server. It implements step.Scheduler.
type Process struct {
	s      *Scheduler
	name   string
	delay  func() time.Duration
	skew   int64 // of its clock
	actors []*actor
	dueAt  int64 // no actor that is not busy has work before this time
	steps  int
	ended  bool
}

type actor struct {
	step.Actor
	process     *Process
	run         func() // begins a step
	task        *task  // runs the steps if the actor blocks
	busy        bool   // a step is scheduled or suspended
	due, wakeAt int64  // last result of Due, and that time without skew
	heldUntil   int64  // it begins no step before
	awake       int    // number of steps since the actor last slept
}

// NewProcess returns a process without actors. delay returns the time for which an actor with
// work waits for a processor.
func (s *Scheduler) NewProcess(name string, delay func() time.Duration) *Process {
	p := &Process{s: s, name: name, delay: delay}
	s.processes = append(s.processes, p)
	return p
}

// Now implements step.Scheduler.
func (p *Process) Now() int64 { return p.s.now + p.skew }

// SetSkew sets the distance of the clock of the process from the true time. Timers that are running keep their duration.
func (p *Process) SetSkew(skew time.Duration) { p.skew = int64(skew) }

// nextStep returns the result of Due in the time of the scheduler.
func (a *actor) nextStep() int64 {
	if due := a.Due(); due != a.due {
		a.due, a.wakeAt = due, due
		if due != step.Ready && due != step.Never {
			a.wakeAt -= a.process.skew
		}
	}
	if a.heldUntil > a.process.s.now {
		return max(a.wakeAt, a.heldUntil)
	}
	return a.wakeAt
}

// Hold keeps a random actor from beginning a step for a time, and returns its name.
func (p *Process) Hold(r Random, d time.Duration) string {
	a := Pick(r, p.actors...)
	p.hold(a, d)
	return a.Name
}

// HoldNamed is Hold for the actor that was added with a name.
func (p *Process) HoldNamed(name string, d time.Duration) {
	p.hold(p.actors[slices.IndexFunc(p.actors, func(a *actor) bool { return a.Name == p.name+" "+name })], d)
}

func (p *Process) hold(a *actor, d time.Duration) {
	a.heldUntil = max(a.heldUntil, p.s.now+int64(d))
	p.s.after(d, func() {}, p)
}

// Steps returns the number of steps that the process has run.
func (p *Process) Steps() int { return p.steps }

// Add implements step.Scheduler.
func (p *Process) Add(spec step.Actor) {
	s := p.s
	a := &actor{Actor: spec, process: p}
	a.Name = p.name + " " + a.Name
	once := func() {
		a.Step(p.Now())
		a.busy = false
		a.due = step.Ready
		a.wakeAt = step.Ready
	}
	begin := once
	if a.Blocks {
		a.task = s.newTask(a.Name, func() {
			for {
				once()
				s.suspend()
			}
		})
		a.task.process = p
		begin = a.task.resume
	}
	a.run = func() {
		if p.ended || a.nextStep() > s.now { // another actor has done the work, or has stopped the timer
			a.busy = false
			return
		}
		p.steps++
		s.Progress.Name.Store(&a.Name)
		begin()
	}
	p.actors = append(p.actors, a)
}

// Wait implements step.Scheduler. Only a task may call it.
func (p *Process) Wait(done func() bool) {
	if !p.s.Wait(Patience, done) {
		p.s.Abort(Stalled, "%s has waited for %v for its own actors\n%s", p.name, Patience, debug.Stack())
	}
}

// After runs f as a step of the process when d has passed and a processor is free, unless the
// process has ended.
func (p *Process) After(d time.Duration, f func()) {
	run := func() {
		if !p.ended {
			p.steps++
			p.s.Progress.Name.Store(&p.name)
			f()
		}
	}
	if d <= 0 {
		p.s.after(p.delay(), run, p)
		return
	}
	p.s.after(d, func() { p.s.after(p.delay(), run, p) }, nobody)
}

// nobody owns the events that wake no actor.
var nobody = new(Process)

// End removes the actors of the process.
func (p *Process) End() {
	p.ended = true
	for _, a := range p.actors {
		if a.task != nil {
			a.task.stop()
			p.s.tasks = slices.DeleteFunc(p.s.tasks, func(t *task) bool { return t == a.task })
		}
	}
	p.s.processes = slices.DeleteFunc(p.s.processes, func(o *Process) bool { return o == p })
}

// wakeActors schedules a step of each actor that is due. It returns the first time at which
// another one is due.
func (s *Scheduler) wakeActors() int64 {
	next := step.Never
	for _, p := range s.processes {
		if p.dueAt <= s.now {
			p.wakeActors()
		}
		next = min(next, p.dueAt)
	}
	return next
}

func (p *Process) wakeActors() {
	s := p.s
	p.dueAt = step.Never
	for _, a := range p.actors {
		if a.busy {
			continue
		}
		if due := a.nextStep(); due > s.now {
			p.dueAt = min(p.dueAt, due)
			a.awake = 0
			continue
		}
		if a.awake++; a.awake > restlessSteps {
			s.Fail(Restless, "%s has run %d steps without a sleep", a.Name, restlessSteps)
		}
		a.busy = true
		s.after(p.delay(), a.run, p)
	}
}
