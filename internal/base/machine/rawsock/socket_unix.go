//go:build unix

package rawsock

import (
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Available reports whether this system has such sockets.
const Available = true

// A Socket is a blocking descriptor. A call that exceeds the time of SetTimeouts returns os.ErrDeadlineExceeded.
type Socket int

// LimitSegment returns a Control of net.Dialer that sets the largest TCP segment, in bytes.
func LimitSegment(size int) func(network, address string, c syscall.RawConn) error {
	return func(_, _ string, c syscall.RawConn) (err error) {
		if e := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, size) }); e != nil {
			return e
		}
		return err
	}
}

// Adopt takes nc over from Go's network poller. TCPConn.File would register its copy with that
// poller again. Each arriving message would then wake a second thread, at the sender's cost.
func Adopt(nc net.Conn) (Socket, error) {
	defer nc.Close()
	raw, err := nc.(*net.TCPConn).SyscallConn()
	if err != nil {
		return -1, err
	}
	var fd int
	if failed := raw.Control(func(old uintptr) { fd, err = unix.FcntlInt(old, unix.F_DUPFD_CLOEXEC, 0) }); failed != nil {
		return -1, failed
	}
	if err != nil {
		return -1, os.NewSyscallError("dup", err)
	}
	if err := unix.SetNonblock(fd, false); err != nil {
		unix.Close(fd)
		return -1, os.NewSyscallError("fcntl", err)
	}
	return Socket(fd), nil
}

// Peek is like Read, but the bytes stay in the socket.
func (s Socket) Peek(b []byte) (int, error) {
	return s.transfer("recv", b, func(fd int, b []byte) (int, error) {
		n, _, err := unix.Recvfrom(fd, b, unix.MSG_PEEK)
		return n, err
	})
}

// Read waits for at least one byte. It returns 0 and no error at the end of the stream.
func (s Socket) Read(b []byte) (int, error) { return s.transfer("read", b, unix.Read) }

// Write may write only a part of b.
func (s Socket) Write(b []byte) (int, error) { return s.transfer("write", b, unix.Write) }

func (s Socket) transfer(op string, b []byte, call func(int, []byte) (int, error)) (int, error) {
	for {
		switch n, err := call(int(s), b); err {
		case nil:
			return n, nil
		case unix.EINTR:
		case unix.EAGAIN:
			return 0, os.ErrDeadlineExceeded
		default:
			return 0, os.NewSyscallError(op, err)
		}
	}
}

// SetTimeouts limits the duration of each system call; 0 is no limit.
func (s Socket) SetTimeouts(d time.Duration) {
	tv := unix.NsecToTimeval(int64(d))
	unix.SetsockoptTimeval(int(s), unix.SOL_SOCKET, unix.SO_RCVTIMEO, &tv)
	unix.SetsockoptTimeval(int(s), unix.SOL_SOCKET, unix.SO_SNDTIMEO, &tv)
}

// Shutdown closes both directions, and wakes the goroutines that wait in a call.
func (s Socket) Shutdown() { unix.Shutdown(int(s), unix.SHUT_RDWR) }

// Close releases the descriptor.
func (s Socket) Close() { unix.Close(int(s)) }

// Pipe returns two ends. A byte that is written to the second one makes the first one readable.
func Pipe() (ends [2]Socket, err error) {
	var fds [2]int
	if err := unix.Pipe(fds[:]); err != nil {
		return ends, os.NewSyscallError("pipe", err)
	}
	for i, fd := range fds {
		unix.CloseOnExec(fd)
		ends[i] = Socket(fd)
	}
	return ends, nil
}
