package vfs

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// filterVariable makes TestFilters the child process. It has the filter's actions for mincore, cachestat and wait4.
const filterVariable = "VFS_TEST_FILTER"

// Under a seccomp filter, each path is on if the filter allows its call, and off otherwise. The process always survives.
func TestFilters(t *testing.T) {
	if actions := os.Getenv(filterVariable); actions != "" {
		reportPaths(t, actions)
		return
	}
	const allow, kill = unix.SECCOMP_RET_ALLOW, unix.SECCOMP_RET_KILL_PROCESS
	reads, writes := fastPaths(t) // they also depend on the kernel and the file system
	if !reads && !writes {
		t.Skip("needs mincore or cachestat, which this system refuses even without a filter of the test")
	}
	wait4 := uint32(allow)
	check := func(mincore, cachestat uint32) {
		t.Helper()
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestFilters$")
		child.Env = append(os.Environ(), fmt.Sprint(filterVariable, "=", mincore, " ", cachestat, " ", wait4))
		out, err := child.CombinedOutput()
		want := fmt.Sprintln("paths:", reads && mincore == allow, writes && cachestat == allow)
		if err != nil || !strings.HasPrefix(string(out), want) {
			t.Errorf("actions %#x, %#x and %#x: %v, %q; want %q", mincore, cachestat, wait4, err, out, want)
		}
	}
	check(allow, allow)                                      // Docker, and our systemd unit
	check(allow, unix.SECCOMP_RET_ERRNO|uint32(unix.ENOSYS)) // a profile that is older than cachestat
	check(kill, kill)                                        // @system-service
	check(allow, kill)
	check(unix.SECCOMP_RET_KILL_THREAD, allow)
	check(unix.SECCOMP_RET_TRAP, unix.SECCOMP_RET_TRAP)
	check(unix.SECCOMP_RET_ERRNO|uint32(unix.EPERM), allow)
	check(unix.SECCOMP_RET_ERRNO, unix.SECCOMP_RET_ERRNO) // the calls seem to succeed

	wait4 = kill // a list of the calls that a traced server has made
	check(allow, allow)
	check(kill, kill)
}

// reportPaths installs a filter on all threads, and prints the paths that are on.
func reportPaths(t *testing.T, actions string) {
	var mincore, cachestat, wait4 uint32
	if _, err := fmt.Sscan(actions, &mincore, &cachestat, &wait4); err != nil {
		t.Fatal(err)
	}
	const equals, result = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, unix.BPF_RET | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: equals, K: unix.SYS_MINCORE, Jf: 1}, {Code: result, K: mincore},
		{Code: equals, K: unix.SYS_CACHESTAT, Jf: 1}, {Code: result, K: cachestat},
		{Code: equals, K: unix.SYS_WAIT4, Jf: 1}, {Code: result, K: wait4},
		{Code: result, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	runtime.LockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	thread, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC,
		uintptr(unsafe.Pointer(&program)))
	if thread != 0 || errno != 0 {
		t.Fatalf("no filter: thread %d, %v", thread, errno)
	}
	reads, writes := fastPaths(t)
	fmt.Println("paths:", reads, writes)
	if wait4 != unix.SECCOMP_RET_ALLOW {
		return
	}
	if _, err := unix.Wait4(-1, nil, unix.WALL|unix.WNOHANG, nil); err != syscall.ECHILD {
		t.Errorf("a child process is left: %v", err)
	}
}

// fastPaths reports whether a caller that must not wait can read and write a new file.
func fastPaths(t *testing.T) (reads, writes bool) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	disk, err := OpenDisk(t.TempDir(), DiskOptions{})
	check(err)
	f, err := disk.Open("f", Create)
	check(err)
	defer f.Close()
	block := make([]byte, BlockSize)
	for range 10 { // the system may write the page back at any time
		_, err = f.WriteAt(block, 0)
		check(err)
		s, err := Share(f, BlockSize)
		check(err)
		writes = writes || !s.MayWait()
		check(s.Close())
	}
	Watch(f)
	return ReadResident(f, block, 0), writes
}
