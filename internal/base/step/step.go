package step

import "math"

// These are the results of Actor.Due that are no times.
const (
	Ready int64 = 0             // the actor has work
	Never int64 = math.MaxInt64 // the actor sleeps until another one wakes it
)

// An Actor is the work of one goroutine.
type Actor struct {
	Name string
	// Blocks means that the actor holds no lock during its file calls. The scheduler may
	// then suspend Step inside such a call and run other actors meanwhile.
	Blocks bool
	// Due returns the time of the next step in Unix nanoseconds, or Ready, or Never. It
	// changes nothing, and is not called during a step of this actor.
	Due func() int64
	// Step does a limited amount of work.
	Step func(now int64)
}

// A Scheduler runs actors, one at a time.
type Scheduler interface {
	// Now returns the time in Unix nanoseconds.
	Now() int64
	// Add makes the scheduler run a from now on.
	Add(a Actor)
	// Wait runs actors until done returns true. An actor must not call it.
	Wait(done func() bool)
}

// If returns Ready if ready is set, else Never.
func If(ready bool) int64 {
	if ready {
		return Ready
	}
	return Never
}
