package commitlog

import (
	"cmp"
	"time"

	"peregrine/jetstream/internal/base/gather"
)

// On a slow disk, a request costs the writes that it waits for in a row. So a started log measures the latency of its disk, and from
// slowLatency on it keeps other writes out of a request's way:
//
//	a batch waits for the callers that the last one has answered    at most half a write, see package gather
//	a batch of lazy records waits for other records                 one write, and at least half a write after the last one
//	zeros stay ahead of large batches, and a flood ends with time   see prewrite.go
const (
	slowLatency = 500 * time.Microsecond
	latencyMax  = 100 * time.Millisecond // bounds all waits, even after a stall

	// The latency is the shortest of the last latencySamples to 2*latencySamples writes. So load does not make a disk count as slow.
	latencySamples = 16
)

// pace is the part of core that depends on time. Times are those of Log.now.
type pace struct {
	latency time.Duration // 0: the disk is fast
	callers gather.Callers
	recent  int64 // decaying maximum of the sizes of the last batches

	shortest [2]time.Duration // of the current and the previous samples; 0: none
	samples  int

	wroteAt  int64 // end of the last write
	floodEnd int64
	wakeAt   int64 // time at which the committer takes another step; 0: only after a ring
}

// batchPace describes a batch for its pace.
type batchPace struct {
	callers  int
	openedAt int64 // only on a slow disk
	prompt   bool  // it has a record that is not lazy
	queued   bool  // it began during another write
	typical  bool  // it is small, and goes to written space under a light load, so its time is the latency of the disk
	heavy    bool
}

// Latency returns the time of a small synced write on a slow disk. It returns 0 on a fast disk, and before Start. It takes no lock.
func (l *Log) Latency() time.Duration { return time.Duration(l.latency.Load()) }

// Hurry ends the wait of lazy records, see Batch.Lazy.
func (l *Log) Hurry() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.core.open.prompt = true
	l.wake()
}

// now returns a time in nanoseconds, which is virtual in a simulation.
func (l *Log) now() int64 {
	if s := l.core.options.Scheduler; s != nil {
		return s.Now()
	}
	return int64(monotonic())
}

// noteCallers follows the append of b. The caller holds the lock.
func (l *Log) noteCallers(b *Batch) {
	c := l.core
	o := &c.open
	o.prompt = o.prompt || !b.Lazy
	if c.pace.latency == 0 {
		return
	}
	now := l.now()
	o.openedAt = cmp.Or(o.openedAt, now)
	o.callers += b.Callers
	c.pace.callers.Arrived(b.Callers, now)
}

// noteTransfer follows a successful transfer that took the time from begun to now. The caller holds the lock.
func (l *Log) noteTransfer(t transfer, begun, now int64) {
	c := l.core
	p := &c.pace
	if l.timer == nil || t.buf == nil {
		return
	}
	if t.sync && len(t.directs) == 0 {
		p.sample(time.Duration(now-begun), c.flight.typical)
		l.latency.Store(int64(p.latency))
	}
	p.wroteAt = now
	if c.flight.heavy {
		p.floodEnd = now + int64(floodQuiet+4*p.latency)
	}
	p.callers.Answered(c.flight.callers, now, p.latency)
}

// sample updates the latency. A write that is not typical can only lower it.
func (p *pace) sample(took time.Duration, typical bool) {
	took = max(took, 1)
	if !typical && took >= p.latency {
		return
	}
	if p.samples%latencySamples == 0 {
		p.shortest = [2]time.Duration{took, p.shortest[0]}
	}
	p.samples++
	p.shortest[0] = min(p.shortest[0], took)
	p.latency = min(p.shortest[0], cmp.Or(p.shortest[1], latencyMax), latencyMax)
	if p.latency < slowLatency || p.samples < 2 {
		p.latency = 0
	}
}

// beginStep reports whether the open batch has to wait, and sets the time of the next step. The caller holds the lock.
func (l *Log) beginStep() (holds bool) {
	c := l.core
	p := &c.pace
	p.wakeAt = 0
	if p.latency == 0 || l.closing {
		return false
	}
	now := l.now()
	if c.flood > 0 && now >= p.floodEnd {
		c.flood = 0
		l.wake()
	}
	p.wakeAt = c.heldUntil(now)
	holds = p.wakeAt != 0
	if !holds && c.flood > 0 {
		p.wakeAt = p.floodEnd
	}
	return holds
}

// sleepsOn reports whether the open batch has to wait, and the committer wakes in time for it. The caller holds the lock.
func (l *Log) sleepsOn() bool {
	wakeAt := l.core.pace.wakeAt
	return wakeAt != 0 && wakeAt <= l.core.heldUntil(l.now())
}

// heldUntil returns the time until which the open batch waits, or 0.
func (c *core) heldUntil(now int64) int64 {
	o := &c.open
	p := &c.pace
	if o.used == 0 || c.busy || c.syncDue || c.options.SyncInterval > 0 || len(o.directs) > 0 || c.refuses() ||
		o.used >= gather.Bytes(p.latency) {
		return 0
	}
	until := p.callers.Until(o.callers, now)
	if !o.prompt && now >= max(o.openedAt, p.wroteAt) { // the clock of a simulation may be set back
		until = max(until, o.openedAt+int64(p.latency), p.wroteAt+int64(p.latency/2))
	}
	if until <= now {
		return 0
	}
	return until
}
