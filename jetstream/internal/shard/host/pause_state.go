package host

import "peregrine/internal/base/invariant"

// pauseState holds the unfinished tasks of a stream: the paused one, and those that wait for it or for a busy group.
//
// Invariant: no other task runs while one is paused.
type pauseState struct {
	backlog   backlog
	suspended *coroutine // has the paused task; nil if the stream is not paused
	pausedIn  uint64     // the step of the engine
	listed    bool       // in pauses.behind
}

// Paused implements leader.Host.
func (p *pauseState) Paused() bool { return p.suspended != nil }

// behind reports whether a new request has to wait for earlier work of the stream.
func (p *pauseState) behind() bool { return p.Paused() || len(p.backlog.tasks) > 0 }

// Backlog returns the size of the backlog in bytes. Any goroutine may call it.
func (p *pauseState) Backlog() int64 { return p.backlog.size.bytes.Load() }

// enter records that the task of c begins or continues.
func (p *pauseState) enter(c *coroutine) {
	if invariant.Enabled && p.Paused() && p.suspended != c {
		panic("host: a task runs while another one of its stream is paused")
	}
	p.suspended = nil
}

// suspend records that the task of c has paused in a step of the engine.
func (p *pauseState) suspend(c *coroutine, step uint64) {
	p.suspended = c
	p.pausedIn = step
}
