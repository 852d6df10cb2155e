package sample

import (
	"cmp"
	"context"
	"sync"
	"time"
)

const (
	// patience is far more than a survey takes, and less than the usual timeout of a scrape.
	patience = 2 * time.Second
	// forgetAfter is more than the usual interval of scrapes.
	forgetAfter = 3 * time.Minute
	// After a survey there is a pause of restFactor times its duration, but at most restMax.
	restFactor = 4
	restMax    = time.Second
)

// Result is a survey. Value is shared and immutable.
type Result[T any] struct {
	Value T
	At    time.Time // end of the survey; zero if there is none yet
	// Overdue means that a newer survey was needed and has not ended in time.
	Overdue bool
}

// surveyor takes a survey and tells for how long it may be used again. It may block.
type surveyor[T any] func() (value T, keep time.Duration)

// cache has the newest survey of one kind.
type cache[T any] struct {
	begin     func() surveyor[T] // returns a surveyor without a history
	patience  time.Duration      // 0: the constant
	forgotten func()             // is called when nobody has asked for long; may be nil

	mu      sync.Mutex  // guards the rest
	take    surveyor[T] // nil while nobody asks
	last    Result[T]
	keep    time.Duration
	running chan struct{} // closed when the running survey ends; nil if none runs
	due     time.Time     // the running survey is overdue from then on
	idle    *time.Timer   // calls forget
}

// get returns the last survey if it is young enough, and otherwise waits for the next one.
func (c *cache[T]) get(ctx context.Context, age time.Duration) Result[T] {
	c.mu.Lock()
	if c.idle == nil {
		c.idle = time.AfterFunc(forgetAfter, c.forget)
	}
	c.idle.Reset(forgetAfter)
	if !c.last.At.IsZero() && time.Since(c.last.At) < max(age, c.keep) {
		defer c.mu.Unlock()
		return c.last
	}
	if c.running == nil {
		c.start()
	}
	running := c.running
	late := time.NewTimer(time.Until(c.due))
	c.mu.Unlock()

	defer late.Stop()
	select {
	case <-running:
	case <-late.C:
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.last
	r.Overdue = c.running == running
	return r
}

// start begins a survey. The caller holds the lock.
func (c *cache[T]) start() {
	if c.take == nil {
		c.take = c.begin()
	}
	take := c.take
	done := make(chan struct{})
	begun := time.Now()
	c.running = done
	c.due = begun.Add(cmp.Or(c.patience, patience))
	go func() {
		value, keep := take()
		now := time.Now()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.last = Result[T]{Value: value, At: now}
		c.keep = max(keep, min(restFactor*now.Sub(begun), restMax))
		c.running = nil
		c.idle.Reset(forgetAfter)
		close(done)
	}()
}

// forget releases the memory of the last survey and of its baselines.
func (c *cache[T]) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.take = nil
	c.last = Result[T]{}
	if c.forgotten != nil {
		c.forgotten()
	}
}
