package bench

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// pacingThread prepares the calling goroutine for sleepUntil: its thread gets
// the kernel's finest timer slack. The returned function undoes the lock.
func pacingThread() func() {
	runtime.LockOSThread()
	unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	return runtime.UnlockOSThread
}

// sleepUntil sleeps until the time at, on the clock of nanotime. It never
// returns earlier.
func sleepUntil(at int64) {
	for d := at - nanotime(); d > 0; d = at - nanotime() {
		ts := unix.NsecToTimespec(d)
		unix.Nanosleep(&ts, nil)
	}
}

// giveWay lets every other thread preempt that of the calling goroutine. The thread ends with the goroutine.
func giveWay() {
	runtime.LockOSThread()
	_ = unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_IDLE}, 0) // without it the figures are only worse
}
