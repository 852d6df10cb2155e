//go:build !linux

package loop

import "time"

var processStart = time.Now()

// threadTime returns the elapsed time on systems without a clock for threads.
func threadTime() (tid int, used int64) { return 0, int64(time.Since(processStart)) }

// threadWaits returns 0 because the system does not tell how long threads wait.
func threadWaits() (tid int, waited int64) { return 0, 0 }
