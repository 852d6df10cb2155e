package clock

import "time"

var started = time.Now()

// Steady returns the steady time of a reading of the system's clock.
func Steady(t time.Time) int64 { return started.UnixNano() + int64(t.Sub(started)) }

// Now returns the steady time. It reads only the monotonic clock, so it costs half as much as time.Now.
func Now() int64 { return started.UnixNano() + int64(time.Since(started)) }

// System reads the steady time and the wall clock of the system.
func System() (steady, wall int64) {
	t := time.Now()
	return Steady(t), t.UnixNano()
}
