package loop

import "golang.org/x/sys/unix"

// keepsInput is true if the input of a socket can be read after shutDown.
const keepsInput = true

// shutDown ends both directions of a socket. The kernel answers later data with a reset.
func shutDown(fd int) { _ = unix.Shutdown(fd, unix.SHUT_RDWR) }

// socketInput returns the number of bytes that wait in a socket.
func socketInput(fd int) int {
	n, _ := unix.IoctlGetUint32(fd, unix.SIOCINQ)
	return int(n)
}

// inputEnded reports whether the peer has closed a socket, also if unread bytes precede the end.
func inputEnded(fd int) bool {
	asked := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	_, err := unix.Poll(asked, 0)
	return err == nil && asked[0].Revents&unix.POLLRDHUP != 0
}
