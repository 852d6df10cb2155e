package machine

import (
	"errors"
	"os"
	"strings"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A fault on a page of a file also maps the cached pages around it, 64 KiB or more. The functions and types that a server uses
// are scattered, so two thirds of the program's resident pages would be such neighbours. No advice turns this fault-around off,
// but Linux omits it in a range that is registered with a userfaultfd for write protection. We protect no page, and in the
// asynchronous mode the kernel never waits for a handler.

// These are from linux/userfaultfd.h.
const (
	uffdUserModeOnly   = 1 // needs no privilege
	uffdAPI            = 0xaa
	uffdFeatureWPAsync = 1 << 15 // since Linux 6.7; allows mappings of ordinary files
	uffdRegisterModeWP = 2
	uffdioAPI          = 0xc018aa3f
	uffdioRegister     = 0xc020aa00
)

// stopFaultAround makes each later fault in m map only its own page.
func stopFaultAround(m mapping) error {
	fd, err := userfaultFD()
	if err != nil {
		return err
	}
	request := struct{ start, length, mode, ioctls uint64 }{start: uint64(m.from), length: uint64(m.to - m.from), mode: uffdRegisterModeWP}
	return ioctl(fd, uffdioRegister, unsafe.Pointer(&request))
}

// userfaultFD returns a descriptor that stays open, because closing it would end the registrations.
var userfaultFD = sync.OnceValues(func() (uintptr, error) {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0, err
	}
	if !unfiltered(string(status)) {
		return 0, errors.New("a seccomp filter may end the process at userfaultfd")
	}
	fd, _, errno := unix.Syscall(unix.SYS_USERFAULTFD, unix.O_CLOEXEC|uffdUserModeOnly, 0, 0)
	if errno != 0 {
		return 0, os.NewSyscallError("userfaultfd", errno)
	}
	request := struct{ api, features, ioctls uint64 }{api: uffdAPI, features: uffdFeatureWPAsync}
	if err := ioctl(fd, uffdioAPI, unsafe.Pointer(&request)); err != nil {
		_ = unix.Close(int(fd))
		return 0, err
	}
	if request.features&uffdFeatureWPAsync == 0 {
		_ = unix.Close(int(fd))
		return 0, errors.ErrUnsupported
	}
	return fd, nil
})

// unfiltered reports whether a process is known to have no seccomp filter. status has the form of proc_pid_status(5).
func unfiltered(status string) bool { return strings.Contains(status, "\nSeccomp:\t0\n") }

func ioctl(fd, command uintptr, request unsafe.Pointer) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, command, uintptr(request)); errno != 0 {
		return os.NewSyscallError("ioctl", errno)
	}
	return nil
}
