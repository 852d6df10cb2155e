//go:build unix

package machine

import (
	"io/fs"
	"os"
	"syscall"
	"time"
)

var (
	fullErrors     = []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT}
	ioErrors       = []syscall.Errno{syscall.EIO}
	readOnlyErrors = []syscall.Errno{syscall.EROFS}
)

// These are the errors of a connection that the peer has ended.
const ErrReset, ErrBrokenPipe = syscall.ECONNRESET, syscall.EPIPE

// PlainFile has flags for opening a file that another program may have replaced. The call follows no link, and does
// not wait for a pipe.
const PlainFile = syscall.O_NONBLOCK | syscall.O_NOFOLLOW

// NoCertStore is the reason for which the key cert_store is refused. The text is nats-server's.
const NoCertStore = "cert_store not compatible with current operating system"

// CPUTimes returns the processor time that this process has used outside and inside the kernel.
func CPUTimes() (user, system time.Duration) {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // fails only for bad arguments
	return time.Duration(u.Utime.Nano()), time.Duration(u.Stime.Nano())
}

// OpenFile is os.OpenFile. The file can be renamed and removed while it is open.
func OpenFile(name string, flag int, mode fs.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, mode)
}

// OpenDir opens the directory of root for File.Sync.
func OpenDir(root *os.Root) (*os.File, error) { return root.Open(".") }

// OpenDirPath opens a directory for File.Sync.
func OpenDirPath(name string) (*os.File, error) { return os.Open(name) }
