package machine

import (
	"errors"
	"runtime"
	"slices"
	"syscall"
	"time"
)

// Linux reports whether the system is Linux, which has the engines epoll and io_uring.
const Linux = runtime.GOOS == "linux"

// Terminate is the signal that asks a process to end.
const Terminate = syscall.SIGTERM

// ErrIO is the failure of a device, for simulated disks. IsIOFailure recognises it.
var ErrIO error = syscall.EIO

// ErrFull is the error of a full disk. IsFull recognises it.
var ErrFull error = syscall.ENOSPC

// IsFull reports whether a call has failed because the disk or a quota is full.
func IsFull(err error) bool { return isAny(err, fullErrors) }

// IsIOFailure reports whether the device could not read or write.
func IsIOFailure(err error) bool { return isAny(err, ioErrors) }

// IsReadOnly reports whether a change has failed because the file system is read-only.
func IsReadOnly(err error) bool { return isAny(err, readOnlyErrors) }

// IsSystemError reports whether err contains the result of a system call.
func IsSystemError(err error) bool { return errors.As(err, new(syscall.Errno)) }

func isAny(err error, list []syscall.Errno) bool {
	return err != nil && slices.ContainsFunc(list, func(e syscall.Errno) bool { return errors.Is(err, e) })
}

// CPUTime returns the processor time that this process has used.
func CPUTime() time.Duration {
	user, system := CPUTimes()
	return user + system
}
