package bench

import (
	"time"

	"peregrine/internal/base/machine/probe"
)

var epoch = time.Now()

// nanotime returns the nanoseconds since the process began, on the monotonic
// clock.
func nanotime() int64 { return int64(time.Since(epoch)) }

// sleepUntil sleeps until the time at, on the clock of nanotime. It never
// returns earlier.
func sleepUntil(at int64) { probe.SleepUntil(epoch.Add(time.Duration(at))) }
