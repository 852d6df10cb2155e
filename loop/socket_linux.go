package loop

import (
	"io"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// writev writes iov to a non-blocking socket. It uses RawSyscall, which costs
// less, because the call cannot block. If it writes less than all bytes, it
// returns an error: ErrAgain if the socket is full. sendto, sendmsg and recvfrom skip the
// checks for files that write and read make.
func writev(fd int, iov [][]byte) (n int, err error) {
	var few [16]unix.Iovec
	vecs := few[:]
	if len(iov) > len(few) { // small writes do not pay for clearing the long array
		vecs = make([]unix.Iovec, iovMax)
	}
	total, count := 0, 0
	for _, b := range iov {
		if len(b) == 0 {
			continue
		}
		vecs[count].Base = &b[0]
		vecs[count].SetLen(len(b))
		total += len(b)
		count++
	}
	if count == 0 {
		return 0, nil
	}
	for {
		var r uintptr
		var e unix.Errno
		if count == 1 {
			r, _, e = unix.RawSyscall6(unix.SYS_SENDTO, uintptr(fd), uintptr(unsafe.Pointer(vecs[0].Base)), uintptr(total), unix.MSG_NOSIGNAL, 0, 0)
		} else {
			message := unix.Msghdr{Iov: &vecs[0]}
			message.SetIovlen(count)
			r, _, e = unix.RawSyscall(unix.SYS_SENDMSG, uintptr(fd), uintptr(unsafe.Pointer(&message)), unix.MSG_NOSIGNAL)
		}
		switch {
		case e == unix.EINTR:
		case e == unix.EAGAIN:
			return 0, ErrAgain
		case e != 0:
			return 0, e
		case int(r) < total:
			return int(r), ErrAgain
		default:
			return int(r), nil
		}
	}
}

// read reads from a non-blocking socket. If n is 0, there is an error:
// ErrAgain, io.EOF if the peer has closed, or another one.
func read(fd int, b []byte) (n int, err error) {
	for {
		r, _, e := unix.RawSyscall6(unix.SYS_RECVFROM, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), 0, 0, 0)
		switch {
		case e == unix.EINTR:
		case e == unix.EAGAIN:
			return 0, ErrAgain
		case e != 0:
			return 0, e
		case r == 0:
			return 0, io.EOF
		default:
			return int(r), nil
		}
	}
}

// peerState asks the system for the state of the peer. The socket may still
// have unread input.
func peerState(fd int) PeerState {
	fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	n, err := unix.Poll(fds, 0)
	switch what := fds[0].Revents; {
	case err != nil || n == 0:
		return PeerThere
	case what&(unix.POLLHUP|unix.POLLERR|unix.POLLNVAL) != 0:
		return PeerGone
	case what&unix.POLLRDHUP != 0:
		return PeerDone
	}
	return PeerThere
}

// transmits reports whether a TCP socket has bytes that wait for the line, and has sent others recently without a timeout.
func transmits(fd int, within time.Duration) bool {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	return err == nil && info.Notsent_bytes > 0 && info.Retransmits == 0 && time.Duration(info.Last_data_sent)*time.Millisecond < within
}
