package main

import (
	"io"
	"net/http"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"unsafe"
)

// Many containers forbid io_uring. Then "--engine io_uring" ends with the reason, and the default
// works as elsewhere.
func TestEngineWithoutIOUring(t *testing.T) {
	c := startWithoutIOUring(t, "--engine", "io_uring")
	if status, log := c.waitEnd(); status != 1 || !strings.Contains(log, "io_uring is forbidden here") {
		t.Errorf("status %d: %s", status, log)
	}
	c = startWithoutIOUring(t, "-m", "-1")
	web := "http://" + c.waitLog(`Starting http monitor on (127\.0\.0\.1:\d+)\n`)[1]
	c.waitLog(`Server is ready\n`)
	answer, err := http.Get(web + "/varz")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if page, err := io.ReadAll(answer.Body); err != nil || !strings.Contains(string(page), `"engine": "epoll"`) {
		t.Errorf("no engine epoll in %s, %v", page, err)
	}
}

// startWithoutIOUring starts a server for which a seccomp filter refuses io_uring_setup, as in a
// container.
func startWithoutIOUring(t *testing.T, args ...string) *child {
	t.Helper()
	const (
		setup                   = 425 // number of io_uring_setup, the same on all 64-bit platforms
		setNoNewPrivs           = 38
		filterMode              = 2
		refuse, allow           = 0x00050000 | uint32(syscall.EPERM), 0x7fff0000
		load, jumpEqual, answer = syscall.BPF_LD | syscall.BPF_W | syscall.BPF_ABS, syscall.BPF_JMP | syscall.BPF_JEQ | syscall.BPF_K,
			syscall.BPF_RET | syscall.BPF_K
	)
	program := []syscall.SockFilter{{Code: load}, {Code: jumpEqual, Jf: 1, K: setup}, {Code: answer, K: refuse}, {Code: answer, K: allow}}
	filter := &syscall.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
	started := make(chan *child)
	go func() {
		defer close(started)
		runtime.LockOSThread() // never unlocked: the thread ends with its filter, which the server has inherited
		_, _, errno := syscall.RawSyscall6(syscall.SYS_PRCTL, setNoNewPrivs, 1, 0, 0, 0, 0)
		if errno == 0 {
			_, _, errno = syscall.RawSyscall6(syscall.SYS_PRCTL, syscall.PR_SET_SECCOMP, filterMode, uintptr(unsafe.Pointer(filter)), 0, 0, 0)
		}
		if errno != 0 {
			t.Errorf("no filter: %v", errno)
			return
		}
		started <- startChild(t, args...)
	}()
	c := <-started
	if c == nil {
		t.FailNow()
	}
	return c
}
