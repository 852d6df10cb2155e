package stream

import (
	"time"

	"peregrine/internal/base/minheap"
	"peregrine/jetstream/api"
	"peregrine/jetstream/internal/base/clock"
	"peregrine/jetstream/internal/base/nanos"
	"peregrine/jetstream/store"
	"peregrine/jetstream/stream/schedule"
)

// timestamp returns the time of the next message: now, or the nanosecond after the last message. A last message from a clock that was
// far ahead does not count, because it would keep all later messages from expiring.
func (e *environment) timestamp(now int64) int64 {
	if last := e.messages.LastTime(); last >= now && last-now <= clock.Future {
		return last + 1
	}
	return now
}

// Shift reports that the clock has jumped by the given number of nanoseconds, and that its new reading is now. The duplicate window and the
// timeouts of batches keep their durations. A schedule that repeats does not wait for a time that the wrong clock has chosen.
func (s *Stream) Shift(by, now int64) {
	s.ids.shift(by)
	nanos.Shift(by, &s.batches.due, &s.schedules.resume, &s.learning.now)
	if s.retries != nil {
		nanos.Shift(by, &s.retries.at)
	}
	for _, b := range s.batches.atomic {
		nanos.Shift(by, &b.deadline)
	}
	for _, b := range s.batches.fast {
		nanos.Shift(by, &b.deadline)
	}
	if by < -clock.Future {
		s.advanceSchedules(now)
	}
}

// shift moves the times of all entries. Saved lists keep the times of the messages.
func (d *IDs) shift(by int64) {
	nanos.Shift(by, &d.forgotten)
	for i := range d.chunks {
		d.chunks[i].shift = nanos.Add(d.chunks[i].shift, by)
	}
	d.open = false
}

func (s *Stream) advanceSchedules(now int64) {
	var sooner minheap.Heap[dueAt]
	for _, due := range s.schedules.heap {
		var m store.Message
		s.messages.Spend(4)
		err := s.messages.Load(due.seq, &m)
		if r := s.postpone(err, now); r != nil {
			r.advance = true
		} else if err == nil {
			var h api.Headers
			h.Parse(m.Header)
			if sch, some, _ := scheduleOf(m.Header, &h); some {
				due.at = soonEnough(sch, due.at, now)
			}
		}
		minheap.Push(&sooner, due)
	}
	s.schedules.heap = sooner
}

// soonEnough returns at, unless a schedule repeats and only a clock that was ahead can have chosen this time for it.
func soonEnough(sch schedule.Schedule, at, now int64) int64 {
	if !sch.Repeats() {
		return at
	}
	present, latest := time.Unix(0, now), time.Unix(0, now+clock.Future)
	if bound, ok := sch.Next(latest, latest); !ok || at <= nanos.Of(bound) {
		return at
	}
	if next, ok := sch.Next(present, present); ok {
		return nanos.Of(next)
	}
	return at
}
