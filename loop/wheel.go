package loop

import (
	"math/bits"
	"time"
)

// Timer is an entry of a loop's wheel. The zero value is ready for use. A timer
// belongs to the loop that armed it.
type Timer struct {
	fn         func()
	at         int64
	prev, next *Timer
	w          *wheel
	slot       int
}

// Armed reports whether the timer will fire.
func (t *Timer) Armed() bool { return t.w != nil }

const wheelSlots = 512

// wheel is a hashed timing wheel (Varghese and Lauck, scheme 6): the slot of an
// entry is its expiry modulo the number of slots, and entries of later rounds
// stay in their slot. A bitmap of used slots tells when the next slot must be
// checked, so an idle wheel costs nothing.
type wheel struct {
	tick  int64 // ns
	now   int64 // number of ticks handled so far
	slots [wheelSlots]Timer
	ripe  Timer // entries of the slot of now that are not handled yet
	used  [wheelSlots / 64]uint64
	count int
}

func (w *wheel) init(tick time.Duration, now int64) {
	w.tick = int64(tick)
	w.now = now / w.tick
	w.ripe.prev, w.ripe.next = &w.ripe, &w.ripe
	for i := range w.slots {
		s := &w.slots[i]
		s.prev, s.next = s, s
	}
}

func (w *wheel) add(t *Timer, at int64) {
	due := max((at+w.tick-1)/w.tick, w.now+1)
	t.at, t.w, t.slot = due, w, int(due%wheelSlots)
	s := &w.slots[t.slot]
	t.prev, t.next = s.prev, s
	s.prev.next, s.prev = t, t
	w.used[t.slot/64] |= 1 << (t.slot % 64)
	w.count++
}

func (w *wheel) remove(t *Timer) {
	t.prev.next, t.next.prev = t.next, t.prev
	if s := &w.slots[t.slot]; s.next == s {
		w.used[t.slot/64] &^= 1 << (t.slot % 64)
	}
	t.prev, t.next, t.w = nil, nil, nil
	w.count--
}

// next returns the time until the next used slot is due, in ns, or 0 if no slot
// is used.
func (w *wheel) next() int64 {
	if w.count == 0 {
		return 0
	}
	start := int((w.now + 1) % wheelSlots)
	for i := 0; i < wheelSlots; {
		slot := (start + i) % wheelSlots
		word := w.used[slot/64] >> (slot % 64)
		if word != 0 {
			i += bits.TrailingZeros64(word)
			return (w.now + 1 + int64(i)) * w.tick
		}
		i += 64 - slot%64
	}
	return 0
}

// advance fires the timers that are due at now. It checks each slot at most once. It asks
// enough after each timer, and returns false if it has stopped because of the answer.
func (w *wheel) advance(now int64, enough func() bool) (done bool) {
	to := now / w.tick
	if to-w.now > wheelSlots {
		// Checking each slot once is enough, because due entries are recognized
		// by their expiry.
		w.now = to - wheelSlots
	}
	for {
		for t := w.ripe.next; t != &w.ripe; t = w.ripe.next {
			if w.remove(t); t.at <= w.now {
				t.fn()
			} else {
				w.add(t, t.at*w.tick) // for a later round
			}
			if enough() {
				return false
			}
		}
		if w.now >= to {
			return true
		}
		w.now++
		w.take(int(w.now % wheelSlots))
	}
}

// take moves the entries of a slot to ripe, which is empty.
func (w *wheel) take(slot int) {
	s, bit := &w.slots[slot], uint64(1)<<(slot%64)
	if w.used[slot/64]&bit == 0 {
		return
	}
	w.used[slot/64] &^= bit
	w.ripe.next, w.ripe.prev = s.next, s.prev
	s.next.prev, s.prev.next = &w.ripe, &w.ripe
	s.next, s.prev = s, s
}

const (
	fineTick   = 2 * time.Millisecond
	coarseTick = 256 * time.Millisecond
	// delayMax keeps the expiry of a timer from overflowing. A certificate may be valid until the year 9999.
	delayMax = 100 * 365 * 24 * time.Hour
)

// AfterFunc makes t call fn on this loop after d. If t was already armed, this
// replaces the earlier call. Delays below a second are accurate to a few
// milliseconds, longer ones to a quarter of a second, so that thousands of ping
// timers wake a loop at most four times a second. Owner only.
func (l *Loop) AfterFunc(t *Timer, d time.Duration, fn func()) {
	l.Cancel(t)
	t.fn = fn
	w := &l.fine
	if d >= time.Second {
		w = &l.coarse
	}
	at := l.now() + int64(min(d, delayMax))
	w.add(t, at)
	l.scheduleWake()
}

// Cancel disarms t. Owner only.
func (l *Loop) Cancel(t *Timer) {
	if t.w != nil {
		t.w.remove(t)
	}
	t.fn = nil
}

// scheduleWake makes wakeTimer ring the bell when the next timer is due.
func (l *Loop) scheduleWake() {
	next := l.fine.next()
	if n := l.coarse.next(); n != 0 && (next == 0 || n < next) {
		next = n
	}
	if next == 0 || (l.wakeAt != 0 && l.wakeAt <= next) {
		return
	}
	l.wakeAt = next
	l.wakeTimer.Reset(time.Duration(max(next-l.now(), int64(time.Millisecond))))
}

// runTimers fires the due timers for which the turn has time, and leaves the others to the next turn.
func (l *Loop) runTimers() {
	now := l.now()
	if l.wakeAt == 0 || now < l.wakeAt {
		return
	}
	l.wakeAt = 0
	enough := func() bool { return l.now()-now >= int64(parseTime) }
	if fine, coarse := l.fine.advance(now, enough), l.coarse.advance(now, enough); fine && coarse {
		l.scheduleWake()
		return
	}
	l.wakeAt = now
	l.ring()
}
