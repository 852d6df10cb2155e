package virtual

import (
	"fmt"
	"time"
)

// A Check names a promise of the server.
type Check string

// These are the ways in which a run can fail.
const (
	Lost      Check = "acknowledged data is lost"
	Twice     Check = "a message is stored twice"
	Disorder  Check = "messages are out of order"
	Altered   Check = "a message was not published like this"
	Forgotten Check = "a confirmed acknowledgement is forgotten"
	Skipped   Check = "a consumer has skipped a message"
	Crowded   Check = "a key has more pending messages than allowed"
	Remains   Check = "removed data is still there"
	Conflict  Check = "compare-and-set is not atomic"
	Differs   Check = "a stream differs from its model"
	Diverged  Check = "replicas differ"
	Nonlinear Check = "a history is not linearizable"
	Outdated  Check = "a subscriber does not end with the newest value"
	FalseWill Check = "a will is missing, or tells something untrue"
	BadPoint  Check = "a point of the backup is not a state of its stream"
	Refused   Check = "the server reports an error without a fault"
	Silent    Check = "a copy does not say what it lacks"
	Stalled   Check = "work does not go on"
	Slow      Check = "a recovery takes longer than its backlog explains"
	Deposed   Check = "overload causes an election"
	Unbounded Check = "state outgrows its memory"
	Leaked    Check = "a reservation of memory does not return"
	Endless   Check = "a step does not end"
	Restless  Check = "an actor does not come to rest"
	Panic     Check = "panic"
)

// A Failure is the first broken promise of a run.
type Failure struct {
	Check Check
	At    time.Duration // since the beginning of the run
	Text  string
}

// Error implements error.
func (f *Failure) Error() string { return fmt.Sprintf("%s, at %v: %s", f.Check, f.At, f.Text) }

// Fail ends the run after the present step. Only the first failure is kept.
func (s *Scheduler) Fail(check Check, format string, args ...any) {
	if s.failure == nil {
		s.failure = &Failure{check, Elapsed(s.now), fmt.Sprintf(format, args...)}
		s.Record("FAIL", s.failure.Error())
	}
}

// Abort is Fail for a task. It does not return.
func (s *Scheduler) Abort(check Check, format string, args ...any) {
	s.Fail(check, format, args...)
	panic(ended{})
}
