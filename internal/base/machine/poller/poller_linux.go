package poller

import (
	"cmp"
	"os"
	"runtime"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A Poller has the descriptors of a carrier. Only the carrier calls Wait, Hold and Look.
//
//	Go's network poller ◀─ gate ◀─ epoll ◀─ bell, alarm, descriptors of parts
//
// The gate is an epoll instance that is muted during holds. Otherwise each event would also wake a thread of the runtime.
// Calls that cannot block are raw, because any other call wakes the runtime's monitor thread.
type Poller struct {
	epoll, gate     int
	bell            int // eventfd; it is edge-triggered and never read
	alarm, watchdog int // timerfds

	gateConn  syscall.RawConn
	found     func(uintptr) bool // for gateConn, allocated once
	MayHold   bool               // the runtime's signal can end a hold
	holds     bool
	slept     bool // during the present Wait
	yieldedAt time.Time
	events    [32]unix.EpollEvent
	keys      []int32
}

// New opens a Poller, which is never closed.
func New() (p *Poller, err error) {
	var opened []int
	keep := func(fd int, failed error) int {
		if failed == nil {
			opened = append(opened, fd)
		}
		err = cmp.Or(err, failed)
		return fd
	}
	p = &Poller{
		epoll:    keep(unix.EpollCreate1(unix.EPOLL_CLOEXEC)),
		bell:     keep(unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)),
		alarm:    keep(unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC)),
		watchdog: keep(unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC)),
		MayHold:  !strings.Contains(os.Getenv("GODEBUG"), "asyncpreemptoff=1"),
	}
	if err == nil {
		err = cmp.Or(p.Add(p.bell, KeyWake, true), p.Add(p.alarm, KeyAlarm, true))
	}
	if err == nil {
		err = p.openGate()
	}
	if err != nil {
		for _, fd := range opened {
			_ = unix.Close(fd)
		}
		return nil, err
	}
	p.found = p.hasEvents
	return p, nil
}

func (p *Poller) openGate() (err error) {
	if p.gate, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return err
	}
	err = cmp.Or(unix.SetNonblock(p.gate, true), control(p.gate, unix.EPOLL_CTL_ADD, p.epoll, 0, unix.EPOLLIN))
	file := os.NewFile(uintptr(p.gate), "gate")
	err = cmp.Or(err, file.SetDeadline(time.Time{})) // fails if Go's poller has refused the file
	if err == nil {
		p.gateConn, err = file.SyscallConn()
	}
	if err != nil {
		_ = file.Close()
	}
	return err
}

// Wait returns the keys of the next events, which are borrowed until the next call.
func (p *Poller) Wait() []int32 {
	p.setHolds(false)
	p.slept = false
	_ = p.gateConn.Read(p.found) // fails only for a closed file
	return p.keys
}

// hasEvents fetches the events. It returns false only after a wait has found the gate empty: Go's poller is edge-triggered, and
// epoll(7) promises another event only then. gVisor depends on that.
func (p *Poller) hasEvents(uintptr) bool {
	if p.slept && len(p.Look()) > 0 {
		return true
	}
	for !p.gateIsEmpty() {
		if len(p.Look()) > 0 {
			return true
		}
	}
	p.slept = true
	return false
}

func (p *Poller) gateIsEmpty() bool {
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(p.gate), uintptr(unsafe.Pointer(&p.events)), 1, 0, 0, 0)
	return n == 0 && errno == 0
}

// yieldEvery is less than the 10 ms after which the runtime interrupts a goroutine, which might be within a loop's turn.
const yieldEvery = 8 * time.Millisecond

// Hold is Wait without telling the runtime. It returns no keys after the limit, or after a signal. A timer or a network
// deadline of Go is late by at most yieldEvery and the limit, see the package's documentation.
func (p *Poller) Hold(limit time.Duration) []int32 {
	p.setHolds(true)
	if time.Since(p.yieldedAt) >= yieldEvery {
		runtime.Gosched()
		p.yieldedAt = time.Now()
	}
	return p.fetch(int(limit.Milliseconds()))
}

func (p *Poller) setHolds(holds bool) {
	if holds != p.holds {
		p.holds = holds
		mute(p.gate, p.epoll, 0, holds)
	}
}

// Look is Wait without waiting.
func (p *Poller) Look() []int32 { return p.fetch(0) }

func (p *Poller) fetch(ms int) []int32 {
	p.keys = p.keys[:0]
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(p.epoll), uintptr(unsafe.Pointer(&p.events)), uintptr(len(p.events)),
		uintptr(ms), 0, 0)
	if errno != 0 { // a signal has ended a hold
		return nil
	}
	for _, e := range p.events[:n] {
		p.keys = append(p.keys, e.Fd)
	}
	return p.keys
}

// Wake ends the present wait, or the next one.
func (p *Poller) Wake() {
	one := uint64(1)
	_, _, _ = unix.RawSyscall(unix.SYS_WRITE, uintptr(p.bell), uintptr(unsafe.Pointer(&one)), 8) // fails only after 2^64 calls
}

// Add reports key while fd is readable, or with edge once for each of its events.
func (p *Poller) Add(fd int, key int32, edge bool) error {
	events := uint32(unix.EPOLLIN)
	if edge {
		events |= unix.EPOLLET
	}
	return control(p.epoll, unix.EPOLL_CTL_ADD, fd, key, events)
}

// Remove undoes Add.
func (p *Poller) Remove(fd int) { _ = control(p.epoll, unix.EPOLL_CTL_DEL, fd, 0, 0) }

// Mute stops or resumes the reports of a level-triggered descriptor.
func (p *Poller) Mute(fd int, key int32, muted bool) { mute(p.epoll, fd, key, muted) }

func mute(epoll, fd int, key int32, muted bool) {
	events := uint32(unix.EPOLLIN)
	if muted {
		events = 0
	}
	_ = control(epoll, unix.EPOLL_CTL_MOD, fd, key, events) // fails only if fd has just been removed
}

func control(epoll, op, fd int, key int32, events uint32) error {
	return os.NewSyscallError("epoll_ctl", unix.EpollCtl(epoll, op, fd, &unix.EpollEvent{Fd: key, Events: events}))
}

// SetAlarm causes an event with KeyAlarm after d.
func (p *Poller) SetAlarm(d time.Duration) { setTimer(p.alarm, d, 0) }

// SetWatchdog ends AwaitWatchdog once in each period. 0 stops that.
func (p *Poller) SetWatchdog(period time.Duration) { setTimer(p.watchdog, period, period) }

// AwaitWatchdog blocks a thread, because no thread may be watching Go's network poller while a part runs.
func (p *Poller) AwaitWatchdog() {
	var count [8]byte
	_, _ = unix.Read(p.watchdog, count[:]) // an early return does no harm
}

func setTimer(fd int, first, period time.Duration) {
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(first)), Interval: unix.NsecToTimespec(int64(period))}
	// fails only for bad arguments
	_, _, _ = unix.RawSyscall6(unix.SYS_TIMERFD_SETTIME, uintptr(fd), 0, uintptr(unsafe.Pointer(&spec)), 0, 0, 0)
}

// ProcessTime returns the CPU time of the process.
func ProcessTime() time.Duration {
	var t unix.Timespec
	// fails only for bad arguments
	_, _, _ = unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_PROCESS_CPUTIME_ID, uintptr(unsafe.Pointer(&t)), 0)
	return time.Duration(t.Nano())
}
