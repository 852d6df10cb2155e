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
