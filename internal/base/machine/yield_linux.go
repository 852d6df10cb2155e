package machine

import "golang.org/x/sys/unix"

// YieldThread lets a thread run that waits for the caller's CPU. The caller may lose the rest of its time slice.
func YieldThread() { _, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) }
