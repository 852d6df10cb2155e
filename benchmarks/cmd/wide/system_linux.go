package main

import (
	"io"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A bystander's system calls are raw, and its sockets are unknown to Go's poller. Otherwise each call would wake further threads of the
// runtime, which have the bystander's priority and would delay the server.

// A socket is a blocking TCP connection on loopback.
type socket int

func dialSocket(port int) socket {
	fd := must(unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0))
	timeout := unix.NsecToTimeval(patience.Nanoseconds())
	check(unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1))
	check(unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &timeout))
	check(unix.Connect(fd, &unix.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}))
	return socket(fd)
}

func (s socket) Read(p []byte) (int, error)  { return s.transfer(unix.SYS_READ, p) }
func (s socket) Write(p []byte) (int, error) { return s.transfer(unix.SYS_WRITE, p) }
func (s socket) Close() error                { return unix.Close(int(s)) }

func (s socket) transfer(call uintptr, p []byte) (int, error) {
	for {
		n, _, errno := unix.RawSyscall(call, uintptr(s), uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
		switch {
		case errno == unix.EINTR:
		case errno == unix.EAGAIN:
			return 0, syscall.ETIMEDOUT
		case errno != 0:
			return 0, errno
		case n == 0:
			return 0, io.EOF
		default:
			return int(n), nil
		}
	}
}

func sleep(d time.Duration) {
	length := unix.NsecToTimespec(d.Nanoseconds())
	unix.RawSyscall(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&length)), 0, 0)
}

func monotonic() time.Duration {
	var now unix.Timespec
	check(unix.ClockGettime(unix.CLOCK_MONOTONIC, &now))
	return time.Duration(now.Nano())
}
