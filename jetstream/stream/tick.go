package stream

import (
	"cmp"

	"peregrine/jetstream/internal/base/nanos"
)

// These are limits for one call of Tick, so that the shard can continue with other streams.
const (
	tickIDs       = 4096
	tickSchedules = 64
	tickSweep     = 1024

	tickScheduleBytes = 128 << 10 // with replicas, the copies of one step are a single entry
)

// Tick does everything that is due, and handles messages that the engine has removed. more
// means that it should be called again at once.
func (s *Stream) Tick(now int64, out *Effects) (more bool, err error) {
	s.Expired(now, out)
	s.batches.expire(now, out)
	failed := s.retry(now, out)
	more = s.ids.expire(now, tickIDs)
	more = s.runSchedules(now, tickSchedules, out) || more
	left, err := s.Sweep(now, tickSweep, out)
	s.assertParts()
	return more || left, cmp.Or(failed, err)
}

// Expired is the part of Tick that handles messages that the engine has removed.
func (s *Stream) Expired(now int64, out *Effects) {
	s.tellRemovals(now)
	s.markAll(now, out)
}

// NextTick returns the time of the next call of Tick in Unix nanoseconds, or math.MaxInt64
// if there is none at present.
func (s *Stream) NextTick() int64 {
	if (s.sweep.active && s.retries == nil) || s.Removals() {
		return 0
	}
	next := s.schedules.next()
	if at, some := s.ids.next(); some {
		next = min(next, nanos.Add(at, s.ids.window/8)) // later than necessary, so that many ids expire together
	}
	if s.retries != nil {
		next = min(next, s.retries.at)
	}
	if s.batches.due != 0 {
		next = min(next, s.batches.due)
	}
	return next
}
