package durability

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"peregrine/conformance/harness"
)

// launcherSocket is set in the environment of a launcher. This is the test program itself: it
// installs a filter for system calls, sends its listener to this socket, and becomes the server.
const launcherSocket = "DURABILITY_LAUNCHER_SOCKET"

// launcherSubmits in that environment allows asynchronous writes. The kernel then asks about each submission too.
const launcherSubmits = "DURABILITY_LAUNCHER_SUBMITS"

func TestMain(m *testing.M) {
	if socket := os.Getenv(launcherSocket); socket != "" {
		fmt.Fprintln(os.Stderr, "launcher:", launch(socket, os.Args[1:]))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// launch runs command in this process. The kernel asks the listener about each of its syncs. Asynchronous
// writes would sync without asking, so the filter refuses them, and the log has to use its other way.
func launch(socket string, command []string) error {
	runtime.LockOSThread() // the filter belongs to the thread that installs it
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		return err
	}
	const load, equal, result = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, unix.BPF_RET | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: load, K: 0}, // the number of the system call
		{Code: equal, K: unix.SYS_IO_SETUP, Jf: 1},
		{Code: result, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
		{Code: equal, K: unix.SYS_FDATASYNC, Jt: 2},
		{Code: equal, K: unix.SYS_FSYNC, Jt: 1},
		{Code: result, K: unix.SECCOMP_RET_ALLOW},
		{Code: result, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if os.Getenv(launcherSubmits) != "" {
		filter[1].K, filter[2].K = unix.SYS_IO_SUBMIT, unix.SECCOMP_RET_USER_NOTIF
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("seccomp: %w", errno)
	}
	if _, _, err := conn.WriteMsgUnix([]byte{0}, unix.UnixRights(int(listener)), nil); err != nil {
		return err
	}
	if err := os.Unsetenv(launcherSocket); err != nil {
		return err
	}
	return syscall.Exec(command[0], command, os.Environ())
}

// syncs decides about the syncs of the servers that its launchers start. Files whose syncs fail
// keep their content in the memory of the system, as on a real disk.
type syncs struct {
	socket string
	bad    atomic.Pointer[string] // syncs of names that contain this fail; nil: none
	failed atomic.Int64
	before atomic.Pointer[func(call int32)] // runs before each decision; may be nil
	kept   sync.Map                         // folders whose names are on the disk: their parents were synced after they were made
}

// keep notes that the folders in a folder survive a power cut from now on.
func (s *syncs) keep(folder string) {
	found, _ := os.ReadDir(folder) // fails for files
	for _, e := range found {
		if e.IsDir() {
			s.kept.Store(filepath.Join(folder, e.Name()), true)
		}
	}
}

func newSyncs(t *testing.T) *syncs {
	s := &syncs{socket: filepath.Join(t.TempDir(), "launcher")}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: s.socket, Net: "unix"})
	harness.Must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.AcceptUnix()
			if err != nil {
				return
			}
			go s.answer(conn)
		}
	}()
	return s
}

// launcher is the beginning of a command line.
func (s *syncs) launcher(t *testing.T) []string {
	program, err := os.Executable()
	harness.Must(t, err)
	return []string{"env", launcherSocket + "=" + s.socket, program}
}

// notification and decision are struct seccomp_notif and seccomp_notif_resp of the kernel.
type notification struct {
	id         uint64
	pid, flags uint32
	number     int32
	arch       uint32
	place      uint64
	args       [6]uint64
}

type decision struct {
	id    uint64
	value int64
	err   int32
	flags uint32
}

// answer decides about the syncs of one server until that has ended.
func (s *syncs) answer(conn *net.UnixConn) {
	defer conn.Close()
	rights := make([]byte, 64)
	_, n, _, _, err := conn.ReadMsgUnix(make([]byte, 1), rights)
	if err != nil {
		return
	}
	messages, err := unix.ParseSocketControlMessage(rights[:n])
	if err != nil || len(messages) != 1 {
		return
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil {
		return
	}
	defer unix.Close(fds[0])
	for {
		poll := []unix.PollFd{{Fd: int32(fds[0]), Events: unix.POLLIN}}
		if _, err := unix.Poll(poll, -1); errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil || poll[0].Revents&unix.POLLIN == 0 {
			return
		}
		var asked notification
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fds[0]), unix.SECCOMP_IOCTL_NOTIF_RECV,
			uintptr(unsafe.Pointer(&asked))); errno != 0 {
			continue // the thread has ended, or a signal came
		}
		if before := s.before.Load(); before != nil {
			(*before)(asked.number)
		}
		d := decision{id: asked.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
		name, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", asked.pid, asked.args[0]))
		if bad := s.bad.Load(); bad != nil && strings.Contains(name, *bad) {
			d = decision{id: asked.id, err: -int32(unix.EIO)}
			s.failed.Add(1)
		} else {
			s.keep(name)
		}
		_, _, _ = unix.Syscall(unix.SYS_IOCTL, uintptr(fds[0]), unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&d)))
	}
}
