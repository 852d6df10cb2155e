package vfs

import (
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A seccomp filter may end the process for mincore and cachestat, as systemd's @system-service does. An unprivileged process cannot read
// its filter, so a child process, which inherits the filter, tries each call. The parent makes only calls that Go's runtime makes too,
// until a child has survived wait4. Sources: seccomp(2), clone(2), open(2).

// survived has the calls that a child has survived. It is empty if the process had no filter at that time.
var survived = sync.OnceValue(func() map[uintptr]bool {
	if !filtered() {
		return nil
	}
	calls := make(map[uintptr]bool)
	for _, number := range []uintptr{unix.SYS_WAIT4, unix.SYS_MINCORE, unix.SYS_CACHESTAT} {
		child, returned := tryInChild(number)
		calls[number] = returned
		if child != 0 && calls[unix.SYS_WAIT4] { // otherwise the child stays a zombie
			reap(child)
		}
	}
	return calls
})

// probeFilter must run before the first direct I/O of the process, because a fork may corrupt a direct read that is in progress.
func probeFilter() { survived() }

func filtered() bool {
	mode, err := unix.PrctlRetInt(unix.PR_GET_SECCOMP, 0, 0, 0, 0)
	return err != nil || mode != 0
}

// mayCall reports whether the process survives a system call. The call may still return an error.
func mayCall(number uintptr) bool { return !filtered() || survived()[number] }

// tryInChild makes a system call in a child process, and reports whether the call has returned. child is 0 if none could be started.
func tryInChild(number uintptr) (child int, returned bool) {
	page, err := unix.Mmap(-1, 0, 1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANONYMOUS)
	if err != nil {
		return 0, false
	}
	defer func() { _ = unix.Munmap(page) }()
	pid, errno := forkAndCall(number, &page[0])
	if errno != 0 {
		return 0, false
	}
	return int(pid), page[0] != 0
}

func reap(child int) {
	for {
		if _, err := unix.Wait4(child, nil, unix.WALL, nil); err != unix.EINTR {
			return
		}
	}
}

// forkAndCall starts a child that makes one system call without arguments, sets *returned in shared memory, and exits. It returns when
// the child has ended. The child shares the table of descriptors, so it keeps no file open, and its end sends no signal.
//
// The child has only one thread of the runtime. So it blocks all signals and never enters the scheduler. The same holds for the parent
// while its signals are blocked.
//
//go:nosplit
//go:norace
//go:nocheckptr
func forkAndCall(number uintptr, returned *byte) (child uintptr, errno syscall.Errno) {
	const maskBytes = 8
	all, old := ^uint64(0), uint64(0)
	_, _, errno = syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&all)),
		uintptr(unsafe.Pointer(&old)), maskBytes, 0, 0)
	if errno != 0 {
		return 0, errno
	}
	child, _, errno = syscall.RawSyscall6(unix.SYS_CLONE, unix.CLONE_FILES|unix.CLONE_VFORK, 0, 0, 0, 0, 0)
	if child == 0 && errno == 0 {
		_, _, _ = syscall.RawSyscall6(unix.SYS_PRCTL, unix.PR_SET_DUMPABLE, 0, 0, 0, 0, 0) // a kill leaves no core dump
		_, _, _ = syscall.RawSyscall6(number, 0, 0, 0, 0, 0, 0)
		*returned = 1
		_, _, _ = syscall.RawSyscall6(unix.SYS_EXIT_GROUP, 0, 0, 0, 0, 0, 0)
	}
	_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&old)), 0, maskBytes, 0, 0)
	return child, errno
}
