package output

import (
	"slices"
	"time"
)

// Publishes are messages that have arrived together, and whose acknowledgements wait for the same log. Times are steady.
type Publishes struct {
	Stream   string // the name of one of their streams
	Count    int
	Arrived  int64
	InMemory bool
	Crowded  bool // the shard was busy for most of the time before their turn

	sealed int64
	need   Mark
	sync   uint64 // number in Set.syncs, if the log is not the local one
}

// Timing is the time from the arrival of publishes to their acknowledgement, by stage.
type Timing struct {
	*Publishes
	Ended int64
	// Queue reaches to the end of their turn. Fsync is the wait for the local disk, and Quorum the further wait for followers.
	Queue, Fsync, Quorum time.Duration
	Log                  Log // of their group; nil without replicas
}

// timing follows publishes through their stages. It reads the clock once for a turn and once for a commit, and affects no output.
type timing struct {
	now   func() int64
	done  func(Timing) // nil: nothing is timed
	open  []openPublishes
	syncs syncs
}

type openPublishes struct {
	Publishes
	barrier *Barrier
}

// timedMax bounds the Publishes that wait in a barrier. Further ones count as part of the last.
const timedMax = 256

// TimePublishes makes the set call done when acknowledgements of Queue.Time leave. The Timing is borrowed.
func (s *Set) TimePublishes(now func() int64, done func(Timing)) {
	s.timing.now = now
	s.timing.done = done
}

// Time notes that the stream has handled publishes in this turn.
func (q *Queue) Time(p Publishes) {
	t := &q.set.timing
	if t.done == nil {
		return
	}
	if n := len(t.open); n > 0 && t.open[n-1].barrier == q.barrier && t.open[n-1].Arrived == p.Arrived {
		t.open[n-1].Count += p.Count
		return
	}
	t.open = append(t.open, openPublishes{p, q.barrier})
}

// sealTiming ends the first stage for the publishes of this turn.
func (s *Set) sealTiming() {
	t := &s.timing
	t.syncs.learnMark(s.local.log)
	if len(t.open) == 0 {
		return
	}
	now := t.now()
	for i := range t.open {
		p := &t.open[i].Publishes
		l := t.open[i].barrier
		p.sealed = now
		if l != nil {
			p.need = l.log.Mark()
		}
		switch {
		case l != nil && (l.closed || l.failed):
		case l == nil || p.need <= l.log.Safe():
			t.done(Timing{Publishes: p, Ended: now, Queue: time.Duration(now - p.Arrived)})
		case len(l.timed) == timedMax:
			l.timed[timedMax-1].Count += p.Count
		default:
			if l != s.local && !p.InMemory {
				p.sync = t.syncs.begin(now)
			}
			l.timed = append(l.timed, *p)
		}
	}
	clear(t.open)
	t.open = t.open[:0]
}

// releaseTiming ends the last stage for the publishes up to the safe mark.
func (l *Barrier) releaseTiming(safe Mark) {
	t := &l.set.timing
	local := l == l.set.local
	if local {
		t.syncs.advance(l.log, t.now)
	}
	if len(l.timed) == 0 || l.timed[0].need > safe {
		return
	}
	now := t.now()
	n := 0
	for ; n < len(l.timed) && l.timed[n].need <= safe; n++ {
		p := &l.timed[n]
		timing := Timing{Publishes: p, Ended: now, Queue: time.Duration(p.sealed - p.Arrived)}
		synced := now
		if !local {
			timing.Log = l.log
			synced = min(max(t.syncs.end(p.sync, now), p.sealed), now)
		}
		timing.Fsync = time.Duration(synced - p.sealed)
		timing.Quorum = time.Duration(now - synced)
		t.done(timing)
	}
	l.timed = slices.Delete(l.timed, 0, n)
}

// syncs remembers when the local log had the entries that groups have proposed in the last turns. Each such turn has a number, from 1.
type syncs struct {
	turns        [32]turnSync
	begun, ended uint64
	unmarked     bool // the newest turn has no mark yet, because groups write their entries after the turn
}

type turnSync struct {
	mark Mark
	at   int64 // the end of the turn, and later that of its sync
}

func (s *syncs) turn(number uint64) *turnSync { return &s.turns[number%uint64(len(s.turns))] }

// begin returns the number of this turn. If too many turns wait, the newest number covers this one, too.
func (s *syncs) begin(now int64) uint64 {
	if !s.unmarked && s.begun-s.ended < uint64(len(s.turns)) {
		s.begun++
		s.turn(s.begun).at = now
	}
	s.unmarked = true
	return s.begun
}

func (s *syncs) learnMark(local Log) {
	if s.unmarked {
		s.unmarked = false
		s.turn(s.begun).mark = local.Mark()
	}
}

// advance notes the time of the turns that have become safe.
func (s *syncs) advance(local Log, clock func() int64) {
	s.learnMark(local)
	var now int64
	for s.ended < s.begun && s.turn(s.ended+1).mark <= local.Safe() {
		if now == 0 {
			now = clock()
		}
		s.ended++
		s.turn(s.ended).at = now
	}
}

// end returns the time at which a turn became safe: now if it still waits, and 0 if it is unknown or long ago.
func (s *syncs) end(number uint64, now int64) int64 {
	switch {
	case number > s.ended:
		return now
	case number == 0 || s.begun-number >= uint64(len(s.turns)):
		return 0
	}
	return s.turn(number).at
}
