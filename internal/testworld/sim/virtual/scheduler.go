package virtual

import (
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"peregrine/internal/base/minheap"
	"peregrine/internal/base/step"
)

// epoch is the time at which each run begins: 2026-01-01, in Unix nanoseconds.
const epoch = 1_767_225_600 * int64(time.Second)

// A Scheduler has the time, the randomness and the result of one run.
type Scheduler struct {
	// Trace, if set, receives a line for everything that is recorded.
	Trace io.Writer
	// Hashing makes Digest cover everything that is recorded. That takes time.
	Hashing bool
	// Counts has the number of times that something has happened, by its name.
	Counts map[string]int
	// Explain, if set, is called at a failure of a run with a trace. It records the state of the servers.
	Explain func()
	// Progress is for a watchdog on another goroutine.
	Progress Progress

	seed         uint64
	now          int64
	events       minheap.Heap[event]
	added        uint64     // number of events so far
	processes    []*Process // those that have not ended
	tasks        []*task    // those that have not ended
	excusedUntil int64      // the end of the announced faults
	waiters      []*task    // those that wait for a condition
	current      *task      // nil outside of tasks
	digest       *xxhash.Digest
	failure      *Failure
}

// Progress tells which step is running. Any goroutine may read it.
type Progress struct {
	Steps atomic.Uint64          // number of steps that have begun
	Name  atomic.Pointer[string] // of the last actor or task that began a step
}

type event struct {
	at     int64
	number uint64
	run    func()
	owner  *Process // the only process whose actors the event can wake; nil: any
}

func (e event) Before(o event) bool { return e.at < o.at || (e.at == o.at && e.number < o.number) }
func (event) SetIndex(int)          {}

// New returns a scheduler without events.
func New(seed uint64) *Scheduler {
	return &Scheduler{seed: seed, now: epoch, digest: xxhash.New(), Counts: map[string]int{}}
}

// Now returns the time in Unix nanoseconds.
func (s *Scheduler) Now() int64 { return s.now }

// Elapsed converts a time to the duration since the beginning of the run.
func Elapsed(at int64) time.Duration { return time.Duration(at - epoch) }

// At runs f at a time, or at once if that time has passed.
func (s *Scheduler) At(at int64, f func()) { s.push(at, f, nil) }

func (s *Scheduler) push(at int64, f func(), owner *Process) {
	s.added++
	minheap.Push(&s.events, event{max(at, s.now), s.added, f, owner})
}

// After runs f when d has passed.
func (s *Scheduler) After(d time.Duration, f func()) { s.after(d, f, nil) }

func (s *Scheduler) after(d time.Duration, f func(), owner *Process) {
	s.push(s.now+min(int64(d), step.Never-1-s.now), f, owner)
}

// Leap lets a long time pass at no cost. The clocks of all processes jump, so the timers of their actors are due at once.
// Events and the limits of Wait move along, so no task runs out of patience.
func (s *Scheduler) Leap(d time.Duration) {
	s.Record("fault", "time leaps by "+d.String())
	s.now += int64(d)
	for i := range s.events {
		if e := &s.events[i]; e.at < step.Never/2 { // later ones never happen
			e.at += int64(d)
		}
	}
	for _, t := range s.tasks {
		t.deadline += int64(d)
	}
}

// Run runs main as a task, until main returns or a check fails. It then ends all tasks.
func (s *Scheduler) Run(main func()) *Failure {
	done := false
	s.Spawn("main", func() {
		main()
		done = true
	})
	s.guarded(func() {
		for !done && s.failure == nil {
			s.advance()
		}
	})
	if s.failure != nil && s.Trace != nil && s.Explain != nil {
		s.guarded(s.Explain)
	}
	for _, t := range slices.Clone(s.tasks) {
		t.stop()
	}
	return s.failure
}

// guarded runs f, and turns a panic into a failure.
func (s *Scheduler) guarded(f func()) {
	defer func() {
		switch r := recover(); r.(type) {
		case nil, ended:
		default:
			s.Fail(Panic, "%v\n%s", r, debug.Stack())
		}
	}()
	f()
}

// advance runs the next event, or moves the time to the next deadline.
func (s *Scheduler) advance() {
	next := min(s.wakeActors(), s.wakeWaiters())
	switch {
	case len(s.events) > 0 && s.events[0].at <= next:
		e := minheap.Pop(&s.events)
		s.now = e.at
		s.Progress.Steps.Add(1)
		e.run()
		for _, p := range s.processes {
			if e.owner == nil || e.owner == p {
				p.dueAt = step.Ready
			}
		}
	case next == step.Never:
		s.Fail(Stalled, "all tasks wait, and nothing is due")
	default:
		s.now = next
	}
}

// Count notes that something has happened.
func (s *Scheduler) Count(name string) { s.Counts[name]++ }

// Recording reports whether Record has any effect.
func (s *Scheduler) Recording() bool { return s.Hashing || s.Trace != nil }

// Record adds an observation to the digest. The trace shows the beginning of each part.
func (s *Scheduler) Record(kind, name string, parts ...[]byte) {
	if !s.Recording() {
		return
	}
	var number [8]byte
	for i := range number {
		number[i] = byte(s.now >> (8 * i))
	}
	s.digest.Write(number[:])
	s.digest.WriteString(kind)
	s.digest.WriteString(name)
	for _, p := range parts {
		s.digest.Write(p)
	}
	if s.Trace == nil {
		return
	}
	line := fmt.Appendf(nil, "%12.6f %04x %s %s", Elapsed(s.now).Seconds(), uint16(s.digest.Sum64()), kind, name)
	for _, p := range parts {
		if len(p) > 0 {
			line = fmt.Appendf(line, " %+q", p[:min(len(p), traceBytes)])
		}
	}
	s.Trace.Write(append(line, '\n'))
}

// traceBytes is the length at which the trace cuts a part.
const traceBytes = 600

// Digest returns the hash of everything that was recorded.
func (s *Scheduler) Digest() uint64 { return s.digest.Sum64() }
