package loop

import (
	"bytes"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// threadTime returns the calling thread and the CPU time that it has used, in
// nanoseconds.
func threadTime() (tid int, used int64) {
	var t unix.Timespec
	if _, _, e := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_THREAD_CPUTIME_ID, uintptr(unsafe.Pointer(&t)), 0); e != 0 {
		return 0, 0
	}
	id, _, _ := unix.RawSyscall(unix.SYS_GETTID, 0, 0, 0)
	return int(id), t.Nano()
}

// threadWaits returns the calling thread and the time for which it was ready to run and
// waited for a processor, in nanoseconds. tid is 0 if the system does not tell.
func threadWaits() (tid int, waited int64) {
	fd, err := unix.Open("/proc/thread-self/schedstat", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, 0
	}
	defer unix.Close(fd)
	var b [96]byte
	n, _ := unix.Read(fd, b[:])
	_, rest, _ := bytes.Cut(b[:max(n, 0)], []byte{' '}) // "running waiting slices"
	text, _, _ := bytes.Cut(rest, []byte{' '})
	if waited, err = strconv.ParseInt(string(text), 10, 64); err != nil {
		return 0, 0
	}
	return unix.Gettid(), waited
}
