package backpressure

import (
	"slices"
	"sync/atomic"
	"time"
)

// A Distance counts the servers from a sender to a full queue, both ends included.
type Distance uint8

const (
	// None means that no queue is full.
	None Distance = 0
	// Local is the distance of a full queue on this server.
	Local Distance = 1
	// DistanceMax is the largest distance that a server reports to others.
	DistanceMax Distance = 16
)

// LocalIf returns the distance of a queue on this server.
func LocalIf(full bool) Distance {
	if full {
		return Local
	}
	return None
}

// Nearest returns the smaller of two distances. None does not count.
func Nearest(a, b Distance) Distance {
	if a == None || b == None {
		return max(a, b)
	}
	return min(a, b)
}

// A Cause is a queue that senders wait for. Its dynamic type must be comparable.
type Cause interface {
	// Pressure returns the distance of the queue, or None if the queue has room. Any goroutine may call it.
	Pressure() Distance
}

// A Sender is a publisher inside the server. The zero value waits for nothing.
type Sender struct {
	causes atomic.Pointer[[]Cause] // immutable; nil if there are none
}

// WaitFor adds a cause. A nil sender cannot wait, and ignores the call.
func (s *Sender) WaitFor(c Cause) {
	if s == nil {
		return
	}
	for {
		var causes []Cause
		old := s.causes.Load()
		if old != nil {
			causes = *old
		}
		if slices.Contains(causes, c) || s.causes.CompareAndSwap(old, new(append(slices.Clip(causes), c))) {
			return
		}
	}
}

// Causes returns the causes, some of which may have ended. The caller must not change the result.
func (s *Sender) Causes() []Cause {
	if causes := s.causes.Load(); causes != nil {
		return *causes
	}
	return nil
}

// Waits reports whether a cause lasts.
func (s *Sender) Waits() bool { return s.causes.Load() != nil && s.Distance() != None }

// Distance returns the distance of the nearest cause. It forgets the causes that have ended.
func (s *Sender) Distance() (nearest Distance) {
	old := s.causes.Load()
	if old == nil {
		return None
	}
	someEnded := false
	for _, c := range *old {
		d := c.Pressure()
		someEnded = someEnded || d == None
		nearest = Nearest(nearest, d)
	}
	if nearest == None {
		s.causes.CompareAndSwap(old, nil)
	} else if someEnded {
		lasting := slices.DeleteFunc(slices.Clone(*old), func(c Cause) bool { return c.Pressure() == None })
		s.causes.CompareAndSwap(old, &lasting)
	}
	return nearest
}

// Timers runs functions later.
type Timers interface {
	After(d time.Duration, f func()) (stop func())
}

// A Watch polls a sender while it waits, so that no cause has to know its senders. The zero value is idle.
type Watch struct{ running atomic.Bool }

// The interval between two polls doubles from pollFirst to pollMax.
const pollFirst, pollMax = time.Millisecond, 16 * time.Millisecond

// Running reports whether Start would do nothing. If so, at least one more call of changed follows.
func (w *Watch) Running() bool { return w.running.Load() }

// Start calls changed, on any goroutine, when the distance of s changes, and a last time when s no longer waits.
func (w *Watch) Start(s *Sender, timers Timers, changed func()) {
	if w.running.Swap(true) {
		return
	}
	last := s.Distance()
	interval := pollFirst
	var poll func()
	poll = func() {
		now := s.Distance()
		if now == None {
			w.running.Store(false)
			changed()
			return
		}
		interval = min(2*interval, pollMax)
		if now != last {
			last = now
			interval = pollFirst
			changed()
		}
		timers.After(interval, poll)
	}
	timers.After(interval, poll)
}
