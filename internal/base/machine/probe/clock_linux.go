package probe

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// PacingThread prepares the calling goroutine for SleepUntil: its thread gets
// the kernel's finest timer slack. The returned function undoes the lock.
func PacingThread() func() {
	runtime.LockOSThread()
	unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	return runtime.UnlockOSThread
}

// SleepUntil sleeps until at. It never returns earlier.
func SleepUntil(at time.Time) {
	for d := time.Until(at); d > 0; d = time.Until(at) {
		ts := unix.NsecToTimespec(int64(d))
		unix.Nanosleep(&ts, nil)
	}
}

// GiveWay lets every other thread preempt that of the calling goroutine. The thread ends with the goroutine.
func GiveWay() {
	runtime.LockOSThread()
	_ = unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_IDLE}, 0) // without it the figures are only worse
}
