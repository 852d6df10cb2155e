package engine

import (
	"sync"
	"time"

	"peregrine/internal/base/invariant"
	"peregrine/jetstream/commitlog"
)

// inbox holds messages of other goroutines for a shard. The number of owners,
// jobs and callers bounds its size.
type inbox struct {
	mu    sync.Mutex // guards all fields below
	room  bool
	asks  []ask
	done  []task
	calls []func(*Shard)
}

// ask is a request of the log: the owner should soon need no records before a
// position.
type ask struct {
	owner  commitlog.OwnerID
	before commitlog.Position
}

// Ring makes the shard run a step. Any goroutine may call it.
func (s *Shard) Ring() {
	s.rung.Store(true)
	s.bell.Ring()
}

// Rung reports whether Ring was called since the last step began. Any goroutine may call it.
func (s *Shard) Rung() bool { return s.rung.Load() }

// Confirmable reports whether the log has committed records since this step began. Only the shard's goroutine may call it.
func (s *Shard) Confirmable() bool { return s.writer.confirmable() }

// RingForLog is like Ring for a little work that has no effect before the log has committed
// it. While the disk writes a batch of this shard alone, the shard sleeps on: the end of that
// write wakes it in time for the next batch. Any goroutine may call it.
func (s *Shard) RingForLog() {
	if s.engine.log.Alone() != s.writer.out {
		s.bell.Ring()
	}
}

// append passes b to the log. The log will then write the next batch without a pause, so
// append wakes the shard that RingForLog has left sleeping.
func (s *Shard) append(b *commitlog.Batch) error {
	alone := s.engine.log.Alone()
	err := s.writer.out.Append(b)
	if alone != nil {
		for _, other := range s.engine.shards {
			if other.writer.out == alone && other != s {
				other.bell.Ring()
			}
		}
	}
	return err
}

// Wake makes the shard run a step at the time at, in Unix nanoseconds, or earlier. Of
// several calls the earliest time counts. A step clears it, so an application with
// timers calls Wake at the end of each Turn. Only the shard's goroutine may call it.
func (s *Shard) Wake(at int64) {
	if s.wakeAt == 0 || at < s.wakeAt {
		s.wakeAt = max(at, 1)
	}
}

// Do runs f on the shard's goroutine. Any goroutine may call it. If the engine
// closes first, f does not run.
func (s *Shard) Do(f func(*Shard)) {
	s.inbox.mu.Lock()
	s.inbox.calls = append(s.inbox.calls, f)
	s.inbox.mu.Unlock()
	s.bell.Ring()
}

// logEvents receives the events of the log for a shard.
type logEvents struct{ s *Shard }

// Committed implements commitlog.Events.
func (e logEvents) Committed(commitlog.Position) { e.s.bell.Ring() }

// Stopped implements commitlog.Events.
func (e logEvents) Stopped(error) { e.s.bell.Ring() }

// Room implements commitlog.Events.
func (e logEvents) Room() {
	e.s.inbox.mu.Lock()
	e.s.inbox.room = true
	e.s.inbox.mu.Unlock()
	e.s.bell.Ring()
}

// Checkpoint implements commitlog.Events.
func (e logEvents) Checkpoint(o *commitlog.Owner, before commitlog.Position) {
	e.s.inbox.mu.Lock()
	e.s.inbox.asks = append(e.s.inbox.asks, ask{o.ID(), before})
	e.s.inbox.mu.Unlock()
	e.s.bell.Ring()
}

// Start starts the goroutines of the log, the workers and the shards. They run
// until Close. app returns the application of each shard; it may be nil. With
// Options.Scheduler, Start adds actors instead.
func (e *Engine) Start(app func(*Shard) App) {
	for _, s := range e.shards {
		if app != nil {
			s.app = app(s)
		}
		if s.app != nil {
			s.app.SetOwnerCheck(s.checkOwner)
		}
	}
	e.measure() // the disk may be full before the first message
	if s := e.options.Scheduler; s != nil {
		e.startActors(s)
	} else {
		e.startGoroutines()
	}
}

// queue holds tasks for the workers. The shards bound their number.
type queue struct {
	mu     sync.Mutex // guards all fields below
	more   *sync.Cond
	tasks  []task
	closed bool
}

func newQueue() *queue {
	q := &queue{}
	q.more = sync.NewCond(&q.mu)
	return q
}

func (q *queue) push(t task) {
	q.mu.Lock()
	q.tasks = append(q.tasks, t)
	q.mu.Unlock()
	q.more.Signal()
}

// pop returns the oldest task. It returns false if there is none; with wait,
// only after the queue was closed.
func (q *queue) pop(wait bool) (task, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.tasks) == 0 {
		if !wait || q.closed {
			return task{}, false
		}
		q.more.Wait()
	}
	t := q.tasks[0]
	q.tasks = append(q.tasks[:0], q.tasks[1:]...)
	return t, true
}

func (q *queue) empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.tasks) == 0
}

func (q *queue) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.more.Broadcast()
}

// do runs a task and returns it to its shard.
func (t task) do() {
	t.run()
	in := &t.shard.inbox
	in.mu.Lock()
	in.done = append(in.done, t)
	in.mu.Unlock()
	t.shard.bell.Ring()
}

// round runs a step, and sets the time of the next one. more means that the next step is due at
// once. The caller holds s.step.
func (s *Shard) round(now int64) (more bool) {
	more = s.Step(now) || s.writer.confirmable()
	s.sleepsUntil = now + int64(s.sleep(now))
	return more
}

// Hold keeps the shard from its next step, if none is running and the engine is not closing;
// else it returns false. Until Release, the caller may look at what the shard owns, but must
// not wait. A caller that changes something calls Changed. Any goroutine.
func (s *Shard) Hold() bool {
	if !s.step.TryLock() {
		return false
	}
	if s.closing || s.engine.closing.Load() {
		s.step.Unlock()
		return false
	}
	s.owner.Acquire()
	return true
}

// Release ends what Hold began.
func (s *Shard) Release() {
	s.owner.Release()
	s.step.Unlock()
}

// Share is Hold for a caller that changes nothing, not even a cache. Several callers may share a shard at the same time.
func (s *Shard) Share() bool {
	if !s.step.TryRLock() {
		return false
	}
	if s.closing || s.engine.closing.Load() {
		s.step.RUnlock()
		return false
	}
	if invariant.Enabled {
		s.sharers.Add(1)
	}
	return true
}

// Unshare ends what Share began.
func (s *Shard) Unshare() {
	if invariant.Enabled {
		s.sharers.Add(-1)
	}
	s.step.RUnlock()
}

// sleep returns the time for which the shard has nothing to do unless it is
// woken.
func (s *Shard) sleep(now int64) time.Duration {
	if s.writer.relief || s.closing {
		return erasePoll * time.Millisecond // nothing wakes this shard when another one frees space, or when the log has overwritten its files
	}
	next := s.reclaimer.nextAt(now, s.trimAt)
	if s.wakeAt > 0 {
		next = min(next, s.wakeAt)
	}
	least := time.Millisecond
	if until := s.groups.holdsUntil; until > 0 {
		next = min(next, until)
		least = min(least, time.Duration(max(until-now, 1)))
	}
	if s.forgets.at > 0 && s.failed == nil {
		next = min(next, s.forgets.at)
	}
	if len(s.timers) > 0 && s.failed == nil {
		next = min(next, s.timers[0].expiry)
	}
	if c := &s.scrubs; c.at > 0 && !c.running && s.failed == nil {
		next = min(next, c.at)
	}
	return max(time.Duration(next-now), least)
}
