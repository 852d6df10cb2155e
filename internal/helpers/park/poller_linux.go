package park

import (
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const possible = true

// A Watch is a descriptor in Go's network poller. One goroutine waits for it.
type Watch struct {
	file  *os.File
	conn  syscall.RawConn
	ready func() bool        // of the present Wait
	check func(uintptr) bool // calls ready; allocated once
	calls int
}

// NewWatch adds a copy of a descriptor to the poller, and makes both non-blocking. Each event of the descriptor
// wakes a thread until Close.
func NewWatch(fd int) (*Watch, error) {
	if err := unix.SetNonblock(fd, true); err != nil {
		return nil, os.NewSyscallError("fcntl", err)
	}
	own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("fcntl", err)
	}
	return adopt(own)
}

// adopt adds a non-blocking descriptor to the poller. It closes the descriptor after an error.
func adopt(fd int) (*Watch, error) {
	w := &Watch{file: os.NewFile(uintptr(fd), "parking")}
	err := w.file.SetDeadline(time.Time{}) // fails if the poller has refused the file
	if err == nil {
		w.conn, err = w.file.SyscallConn()
	}
	if err != nil {
		_ = w.file.Close()
		return nil, err
	}
	w.check = func(uintptr) bool {
		if w.calls++; w.calls > 1 && !unwatched.Load() {
			unwatched.Store(true)
		}
		return w.ready()
	}
	return w, nil
}

// Wait calls ready, and again after each event of the descriptor, until it returns true. The result is false after Close.
func (w *Watch) Wait(ready func() bool) bool {
	w.ready, w.calls = ready, 0
	return w.conn.Read(w.check) == nil
}

// Slept reports whether the last Wait has parked.
func (w *Watch) Slept() bool { return w.calls > 1 }

// Close ends a Wait, and frees the descriptor. Any goroutine may call it.
func (w *Watch) Close() { _ = w.file.Close() }

// A Signal is an eventfd in the poller. It is never read, because the poller reports each write.
type Signal struct {
	*Watch
	FD int
}

// NewSignal returns a new Signal.
func NewSignal() (*Signal, error) {
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("eventfd", err)
	}
	w, err := adopt(fd)
	if err != nil {
		return nil, err
	}
	return &Signal{w, fd}, nil
}

// Raise causes an event. Any goroutine may call it before Close.
func (s *Signal) Raise() {
	one := uint64(1)
	_, _, _ = unix.RawSyscall(unix.SYS_WRITE, uintptr(s.FD), uintptr(unsafe.Pointer(&one)), 8) // fails only after 2^64 calls
}

// alarm is a timer in the poller. A timer of the runtime would start two threads and the monitor.
type alarm struct {
	watch *Watch
	fd    int
	due   time.Duration // since origin
	ended chan struct{}
}

// newAlarm returns an alarm that calls ring on a goroutine of its own.
func newAlarm(ring func()) (*alarm, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("timerfd_create", err)
	}
	w, err := adopt(fd)
	if err != nil {
		return nil, err
	}
	a := &alarm{watch: w, fd: fd, ended: make(chan struct{})}
	go func() {
		defer close(a.ended)
		for expired := a.expired; w.Wait(expired); {
			ring()
		}
	}()
	return a, nil
}

func (a *alarm) expired() bool {
	var count uint64
	_, _, errno := unix.RawSyscall(unix.SYS_READ, uintptr(a.fd), uintptr(unsafe.Pointer(&count)), 8)
	return errno == 0
}

// alarmSlack is the delay of an alarm that is not worth a system call.
const alarmSlack = 500 * time.Microsecond

// set makes the alarm ring after d, or earlier.
func (a *alarm) set(d time.Duration) {
	now := time.Since(origin)
	if a.due > now && a.due <= now+d+alarmSlack {
		return
	}
	a.due = now + d
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}
	_, _, _ = unix.RawSyscall6(unix.SYS_TIMERFD_SETTIME, uintptr(a.fd), 0, uintptr(unsafe.Pointer(&spec)), 0, 0, 0) // fails only for bad arguments
}

func (a *alarm) close() {
	a.watch.Close()
	<-a.ended
}
