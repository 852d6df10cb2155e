package host

import (
	"sync/atomic"
	"time"
)

// load is the fraction of time that a shard has recently spent in steps. The shard writes it, and any goroutine may read it.
type load struct {
	busy    time.Duration // of all steps until at
	at      atomic.Int64  // time of the last measurement
	percent atomic.Int64
}

// loadWindow is the least time between two measurements, in nanoseconds.
const loadWindow = int64(time.Second)

// Load returns the percentage of the last second for which the shard was busy. It is 0 in a simulation. Any goroutine may call it.
func (s *Shard) Load() int { return s.load.percentAt(s.config.Env.Now()) }

func (l *load) due(now int64) bool { return now-l.at.Load() >= loadWindow }

// measure ends a window. busy is the duration of all steps so far.
func (l *load) measure(now int64, busy time.Duration) {
	l.percent.Store(int64(busy-l.busy) / ((now - l.at.Load()) / 100))
	l.busy = busy
	l.at.Store(now)
}

func (l *load) percentAt(now int64) int {
	if now-l.at.Load() > 2*loadWindow { // a shard with work would have measured again
		return 0
	}
	return int(min(l.percent.Load(), 100))
}
