package timers

import (
	"time"

	"peregrine/internal/base/logging"
	"peregrine/internal/base/minheap"
	"peregrine/jetstream/internal/base/nanos"
)

// Owner has work at a certain time.
type Owner interface {
	// Fire does the work that is due, and arms the timer again. more means that it has done a
	// part of that work, and that another part is left.
	Fire() (more bool)
	// Title names the owner in the log.
	Title() string
}

// Timer is the time at which an Owner has work. It is in a Heap at most once.
type Timer struct {
	owner   Owner
	at      int64 // 0: not armed
	backoff int64 // the timer does not fire before this time
	index   int32 // in the heap, while armed
	idle    uint8 // ticks in a row that left work overdue without progress
}

// New returns a timer that is not armed. The timer must not be copied after its first use.
func New(owner Owner) Timer { return Timer{owner: owner} }

// Before implements minheap.Element.
func (t *Timer) Before(other *Timer) bool { return t.at < other.at }

// SetIndex implements minheap.Element.
func (t *Timer) SetIndex(i int) { t.index = int32(i) }

const (
	turnRepeats    = 128
	backoffLeast   = int64(time.Millisecond)
	backoffDoubles = 10
	backoffMost    = backoffLeast << backoffDoubles
)

// Heap holds the armed timers.
type Heap struct {
	log   logging.NoticeLog
	armed minheap.Heap[*Timer]
}

// NewHeap returns an empty heap. It logs owners that make no progress.
func NewHeap(log logging.NoticeLog) Heap { return Heap{log: log} }

// Arm makes t fire at the time at, unless t is armed for an earlier time. A time that is over
// stands for "as soon as possible".
func (h *Heap) Arm(t *Timer, at, now int64) {
	if at == nanos.Never || (t.at != 0 && t.at <= at) {
		return
	}
	if at <= now {
		at = now
		if t.backoff <= now+backoffMost { // else the clock was set back
			at = max(at, t.backoff)
		}
	}
	if t.at == 0 || at < t.at {
		h.set(t, at)
	}
}

// Move is Arm, but it also postpones a timer that would fire more than a second too early. That saves a wake-up, and a
// busy owner still changes the heap rarely.
func (h *Heap) Move(t *Timer, at, now int64) {
	if t.at > now && at != nanos.Never && at-t.at > int64(time.Second) {
		h.set(t, at)
		return
	}
	h.Arm(t, at, now)
}

// set arms t for exactly this time, which is not 0.
func (h *Heap) set(t *Timer, at int64) {
	armed := t.at != 0
	t.at = at
	if armed {
		minheap.Fix(h.armed, int(t.index))
	} else {
		minheap.Push(&h.armed, t)
	}
}

// Shift moves all timers along with a clock that has jumped.
func (h *Heap) Shift(by int64) {
	for _, t := range h.armed {
		nanos.Shift(by, &t.at, &t.backoff)
	}
}

// Disarm stops t.
func (h *Heap) Disarm(t *Timer) {
	if t.at != 0 {
		minheap.Remove(&h.armed, int(t.index))
		t.at = 0
	}
}

// Next returns the time of the earliest timer. ok is false if no timer is armed.
func (h *Heap) Next() (at int64, ok bool) {
	if len(h.armed) == 0 {
		return 0, false
	}
	return h.armed[0].at, true
}

// Fire runs the timers that are due, until stop returns true. stop may be nil. more means that an owner has work for the next turn.
func (h *Heap) Fire(now int64, stop func() bool) (more bool) {
	repeats := turnRepeats
	for len(h.armed) > 0 && h.armed[0].at <= now {
		if stop != nil && stop() {
			return true
		}
		t := h.armed[0]
		h.Disarm(t)
		t.backoff = 0
		progress := t.owner.Fire()
		t.backoff = now + 1
		if t.at == 0 || t.at > now {
			t.idle = 0
			continue
		}
		switch {
		case !progress:
			t.backoff = now + h.idled(t)
		case repeats > 0:
			repeats--
			t.idle = 0
			continue
		default:
			t.idle = 0
			more = true
		}
		h.set(t, t.backoff)
	}
	return more
}

// idled counts a tick that left work overdue without progress, and returns how long the timer
// rests. A long series of such ticks is a fault of the server, which idled logs once.
func (h *Heap) idled(t *Timer) int64 {
	backoff := backoffLeast << min(t.idle, backoffDoubles)
	if t.idle == backoffDoubles {
		h.log.Errorf("JetStream %s has overdue work and makes no progress; it is tried again each second", t.owner.Title())
	}
	t.idle = min(t.idle, backoffDoubles) + 1
	return backoff
}

// Len returns the number of armed timers.
func (h *Heap) Len() int { return len(h.armed) }

// Stalled returns the titles of the owners whose last ticks made no progress.
func (h *Heap) Stalled() (titles []string) {
	for _, t := range h.armed {
		if t.idle > 1 {
			titles = append(titles, t.owner.Title())
		}
	}
	return titles
}
