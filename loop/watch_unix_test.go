//go:build unix

package loop

import (
	"runtime"
	"testing"
	"time"
)

// A turn in which the thread sleeps is busy time, but hardly any CPU time.
func TestSumOfTurnsIsCPUTime(t *testing.T) {
	const asleep = 40 * time.Millisecond
	l := sinkGroup(t, 1).loops[0]
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	l.watch.read()
	time.Sleep(asleep)
	l.watchTurn(int64(asleep))
	if s := l.group.Stats()[0]; s.Busy != asleep || s.TurnSum != s.LongestTurn {
		t.Errorf("busy for %v; the only turn took %v, and the sum is %v", s.Busy, s.LongestTurn, s.TurnSum)
	}
}
