package jetstream

import (
	"container/heap"
	"time"

	"peregrine/jetstream/internal/nanos"
)

// A timer cannot keep its shard busy, whatever times its owner asks for:
//
//   - It fires once in a turn. Only an owner that reports progress runs again, and all owners
//     together do so at most turnRepeats times.
//   - If a tick without progress asks for a time that is over, the timer rests. The rest
//     doubles with each such tick, up to restMost.
//
// An owner has at most one entry in the heap, and none after it has ended.

// ticker is a stream, consumer or link with work at a certain time.
type ticker interface {
	// clock returns the owner's timer. The owner embeds it.
	clock() *timer
	// tick does the work that is due, and arms the timer again. more means that it has
	// done a part of that work, and that another part is left.
	tick() (more bool)
	// title names the owner for the log.
	title() string
}

// timer is the time at which a ticker has something to do. Times are Unix nanoseconds.
type timer struct {
	at    int64 // 0: not armed
	rest  int64 // the timer does not fire before this time
	index int32 // in shard.timers, while armed
	idle  uint8 // ticks in a row that left work overdue without progress
}

func (t *timer) clock() *timer { return t }

const (
	turnRepeats = 128
	restLeast   = int64(time.Millisecond)
	restDoubles = 10
	restMost    = restLeast << restDoubles
)

// timers is a heap with the earliest timer first.
type timers []armed

type armed struct {
	*timer
	owner ticker
}

func (t timers) Len() int           { return len(t) }
func (t timers) Less(i, j int) bool { return t[i].at < t[j].at }
func (t timers) Swap(i, j int) {
	t[i], t[j] = t[j], t[i]
	t[i].index, t[j].index = int32(i), int32(j)
}

// Push only completes heap.Interface: set appends by itself, which allocates nothing.
func (t *timers) Push(x any) { *t = append(*t, x.(armed)) }

func (t *timers) Pop() any {
	last := len(*t) - 1
	(*t)[last] = armed{}
	*t = (*t)[:last]
	return nil
}

// set arms the timer of owner for exactly this time, which is not 0.
func (t *timers) set(owner ticker, at int64) {
	c := owner.clock()
	if c.at == 0 {
		c.index = int32(len(*t))
		*t = append(*t, armed{c, owner})
	}
	c.at = at
	heap.Fix(t, int(c.index))
}

// arm makes owner tick at the time at, unless its timer is armed for an earlier time. A
// time that is over stands for "as soon as possible".
func (s *shard) arm(at int64, owner ticker) {
	t := owner.clock()
	if at == nanos.Never || t.at != 0 && t.at <= at {
		return
	}
	if at <= s.now {
		at = s.now
		if t.rest <= s.now+restMost { // else the clock was set back
			at = max(at, t.rest)
		}
	}
	if t.at == 0 || at < t.at {
		s.timers.set(owner, at)
	}
}

// disarm stops a timer.
func (s *shard) disarm(t *timer) {
	if t.at != 0 {
		heap.Remove(&s.timers, int(t.index))
		t.at = 0
	}
}

// fire runs the timers that are due. more means that an owner has work for the next turn.
func (s *shard) fire() (more bool) {
	repeats := turnRepeats
	for len(s.timers) > 0 && s.timers[0].at <= s.now {
		t, owner := s.timers[0].timer, s.timers[0].owner
		s.disarm(t)
		t.rest = 0
		progress := s.tick(owner)
		t.rest = s.now + 1
		if t.at == 0 || t.at > s.now {
			t.idle = 0
			continue
		}
		switch {
		case !progress:
			t.rest = s.now + s.idled(owner)
		case repeats > 0:
			repeats--
			t.idle = 0
			continue
		default:
			t.idle, more = 0, true
		}
		s.timers.set(owner, t.rest)
	}
	return more
}

// idled counts a tick that left work overdue without progress, and returns how long the timer
// rests. A long series of such ticks is a fault of the server, which idled logs once.
func (s *shard) idled(owner ticker) int64 {
	t := owner.clock()
	rest := restLeast << min(t.idle, restDoubles)
	if t.idle == restDoubles {
		s.js.log.Errorf("JetStream %s has overdue work and makes no progress; it is tried again each second", owner.title())
	}
	t.idle = min(t.idle, restDoubles) + 1
	return rest
}

// alarm makes the engine call Turn when the next timer is due.
func (s *shard) alarm() {
	if len(s.timers) > 0 {
		s.engine.Wake(s.timers[0].at)
	}
	if len(s.warm) > 0 {
		s.engine.Wake(s.coolAt)
	}
}

func (a *streamAsset) title() string {
	return (&trouble{account: a.handle.acc.name, stream: a.handle.name}).title()
}

func (c *consumerAsset) title() string {
	of := c.stream.handle
	return (&trouble{account: of.acc.name, stream: of.name, consumer: c.handle.name}).title()
}

func (o *originLink) title() string { return "origin '" + o.source.Name + "' of " + o.stream.title() }
