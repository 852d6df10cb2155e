package store

import (
	"math"

	"peregrine/jetstream/internal/base/clock"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store/timewheel"
)

// The time that a jump of the wall clock skips does not count towards MaxAge and TTLs. Nothing of this is stored: a checkpoint has
// the deadlines of the records.
//
//	wheel ─ due only because of a jump ─▶ overdue (the same deadline), extended (the real one) ─▶ removed

// FollowJumps makes Expire and NextExpiryAt allow for the jumps of their clock. The stream keeps jumps.
func (s *Writer) FollowJumps(jumps *clock.Jumps) { s.expiry.jumps = jumps }

// corrected returns the timestamp that a message would have if the clock had jumped before it was stored.
func (ex *expiry) corrected(timestamp int64) int64 {
	return nanos.Add(timestamp, ex.jumps.Lag(timestamp))
}

// expireOrExtend handles a due entry of the wheel.
func (ex *expiry) expireOrExtend(e timewheel.Entry, now int64) error {
	s := ex.stream
	if ex.jumps.Any() {
		stored, err := s.timeOf(Seq(e.Seq))
		if err != nil {
			return err
		}
		if deadline := nanos.Add(e.Deadline, ex.jumps.Lag(stored)); deadline > now {
			ex.overdue.Add(e.Seq, e.Deadline)
			ex.extended.Add(e.Seq, nanos.Add(deadline, -ex.jumps.Offset()))
			return nil
		}
	}
	return s.drop(Seq(e.Seq), ByTTL)
}

// expireExtended handles a due entry of extended.
func (ex *expiry) expireExtended(e timewheel.Entry, _ int64) error {
	if !ex.stream.exists(Seq(e.Seq)) {
		return nil
	}
	return ex.stream.drop(Seq(e.Seq), ByTTL)
}

// forget removes the deadlines of a range of messages.
func (ex *expiry) forget(first, last uint64) {
	ex.wheel.Forget(first, last)
	ex.overdue.Forget(first, last)
}

// frozenDeadlines is a copy of all deadlines that another goroutine may own.
type frozenDeadlines struct{ wheel, overdue timewheel.Wheel }

func (ex *expiry) freeze() frozenDeadlines {
	return frozenDeadlines{ex.wheel.Clone(), ex.overdue.Clone()}
}

// merged returns a new wheel with all deadlines.
func (f *frozenDeadlines) merged() *timewheel.Wheel {
	all, overdue := f.wheel.Clone(), f.overdue.Clone()
	overdue.ExpireSome(nanos.Never, math.MaxInt, func(e timewheel.Entry) { all.Add(e.Seq, e.Deadline) })
	return &all
}
