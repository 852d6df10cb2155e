package bench

import "time"

var epoch = time.Now()

// nanotime returns the nanoseconds since the process began, on the monotonic
// clock.
func nanotime() int64 { return int64(time.Since(epoch)) }
