//go:build !linux

package bench

import "time"

func pacingThread() func() { return func() {} }

func giveWay() {}

// sleepUntil sleeps until the time at, on the clock of nanotime. It never
// returns earlier.
func sleepUntil(at int64) { time.Sleep(time.Duration(at - nanotime())) }
