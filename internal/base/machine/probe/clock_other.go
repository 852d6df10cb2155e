//go:build !linux

package probe

import "time"

func PacingThread() func() { return func() {} }

func GiveWay() {}

func SleepUntil(at time.Time) { time.Sleep(time.Until(at)) }
