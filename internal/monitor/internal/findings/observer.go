package findings

import (
	"sync"
	"time"

	"peregrine/internal/monitor/internal/sample"
	"peregrine/internal/seams/survey"
)

// ObserveInterval is the longest time between two readings of the counters, and the time over which the use of loops and shards is judged.
const ObserveInterval = 5 * time.Second

// observer notes when counters have grown.
type observer struct {
	mu       sync.Mutex      // guards all fields
	last     sample.Counters // at the last reading
	baseline sample.Counters // at the beginning of this interval
	seen     changes
}

// changes are the results of an observer.
type changes struct {
	// slowAt and stalledAt are the last times at which a slow consumer was closed, and at which a publisher was slowed down.
	slowAt, stalledAt time.Time
	loopUse, shardUse float64 // of the busiest one in the last interval, from 0 to 1
	// These count from the first survey that has shown the number. So they are never missed, but may be shown late.
	lost, damaged, dropped growth
}

// growth is a counter with the time of its last change.
type growth struct {
	count uint64
	at    time.Time
}

func (g *growth) note(count uint64, now time.Time) {
	if count > g.count {
		*g = growth{count, now}
	}
}

// observe calls read under the lock, so that readings have the order of their times. js may be nil.
func (o *observer) observe(read func() sample.Counters, js *survey.JetStream) changes {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := read()
	if c.SlowConsumers > o.last.SlowConsumers {
		o.seen.slowAt = c.Now
	}
	if c.Stalls > o.last.Stalls {
		o.seen.stalledAt = c.Now
	}
	if span := c.Now.Sub(o.baseline.Now); span >= ObserveInterval*9/10 { // a tick may come a little early
		o.seen.loopUse = busiest(c.Loops, o.baseline.Loops, span)
		o.seen.shardUse = busiest(c.Shards, o.baseline.Shards, span)
		o.baseline = c
	}
	o.last = c
	if js != nil {
		o.seen.lost.note(js.LostMessages+js.Rescues, c.Now)
		o.seen.damaged.note(js.DamagedFiles+js.ReadErrors, c.Now)
		o.seen.dropped.note(js.DroppedMessages, c.Now)
	}
	return o.seen
}

func busiest(now, before []time.Duration, span time.Duration) (use float64) {
	for i := range min(len(now), len(before)) {
		use = max(use, float64(now[i]-before[i])/float64(span))
	}
	return use
}
