package scripted

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"peregrine/internal/base/logging"
	"peregrine/jetstream/internal/base/timers"
)

// Script has a clock, tasks and a log, and records effects. It implements host.Runner.
type Script struct {
	T       testing.TB
	now     int64
	timers  timers.Heap
	tasks   []func()
	effects []string
}

// New returns an empty script. The test fails if it ends with effects that Want has not seen.
func New(t testing.TB) *Script {
	s := &Script{T: t, now: 1}
	s.timers = timers.NewHeap(s)
	t.Cleanup(func() { s.Want() })
	return s
}

// Record adds an effect.
func (s *Script) Record(format string, args ...any) {
	s.effects = append(s.effects, fmt.Sprintf(format, args...))
}

// Take runs the waiting tasks, and returns the effects since the last call.
func (s *Script) Take() (effects []string) {
	s.runTasks()
	effects, s.effects = s.effects, nil
	return effects
}

// Want fails the test unless Take returns exactly these effects.
func (s *Script) Want(effects ...string) {
	s.T.Helper()
	if got := s.Take(); !slices.Equal(got, effects) {
		s.T.Fatalf("effects\n got %q\nwant %q", got, effects)
	}
}

// Pass lets time pass. Tasks that wait already run only after the first timer.
func (s *Script) Pass(d time.Duration) {
	end := s.now + int64(d)
	for at, ok := s.timers.Next(); ok && at <= end; at, ok = s.timers.Next() {
		s.now = at
		s.timers.Fire(at, nil)
		s.runTasks()
	}
	s.now = end
}

// WantIdle fails the test if an effect is left or a timer is armed.
func (s *Script) WantIdle() {
	s.T.Helper()
	s.Want()
	if n := s.timers.Len(); n > 0 {
		s.T.Fatalf("%d timers are armed", n)
	}
}

func (s *Script) runTasks() {
	for len(s.tasks) > 0 {
		task := s.tasks[0]
		s.tasks = s.tasks[1:]
		task()
	}
}

// Now returns the time of the script, in nanoseconds.
func (s *Script) Now() int64 { return s.now }

// The next methods implement host.Runner. Lines of the log are effects.

func (s *Script) Title() string                          { return "S" }
func (s *Script) Log() logging.DebugLog                  { return s }
func (s *Script) Do(f func())                            { s.tasks = append(s.tasks, f) }
func (s *Script) Submit(f func())                        { f() }
func (s *Script) ArmIn(t *timers.Timer, d time.Duration) { s.timers.Arm(t, s.now+int64(d), s.now) }
func (s *Script) Disarm(t *timers.Timer)                 { s.timers.Disarm(t) }
func (s *Script) Debugf(string, ...any)                  {}
func (s *Script) Noticef(format string, args ...any)     { s.Record("notice: "+format, args...) }
func (s *Script) Warnf(format string, args ...any)       { s.Record("warning: "+format, args...) }
func (s *Script) Errorf(format string, args ...any)      { s.Record("error: "+format, args...) }
