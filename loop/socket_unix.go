//go:build unix

package loop

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Pipe returns the two ends of a connection within the process: a descriptor for
// Group.Adopt, and the other end as a net.Conn.
func Pipe() (fd int, far net.Conn, err error) {
	syscall.ForkLock.RLock() // no child inherits the descriptors
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err == nil {
		unix.CloseOnExec(fds[0])
		unix.CloseOnExec(fds[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return 0, nil, os.NewSyscallError("socketpair", err)
	}
	file := os.NewFile(uintptr(fds[1]), "pipe")
	defer file.Close() // FileConn has a copy
	if err = unix.SetNonblock(fds[0], true); err == nil {
		far, err = net.FileConn(file)
	}
	if err != nil {
		closeFD(fds[0])
		return 0, nil, err
	}
	return fds[0], far, nil
}

// Descriptor returns a descriptor of c for Group.AdoptLink, and closes c. peer is not valid if c is no TCP
// connection.
func Descriptor(c net.Conn) (fd int, peer netip.AddrPort, err error) {
	defer c.Close() // the descriptor is a copy
	if tcp, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		peer = tcp.AddrPort()
	}
	socket, ok := c.(syscall.Conn)
	if !ok {
		return 0, netip.AddrPort{}, errors.New("loop: not a socket")
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0, netip.AddrPort{}, err
	}
	var failed error
	if err = raw.Control(func(from uintptr) { fd, failed = unix.FcntlInt(from, unix.F_DUPFD_CLOEXEC, 0) }); err == nil {
		err = failed
	}
	if err == nil {
		err = unix.SetNonblock(fd, true)
	}
	return fd, netip.AddrPortFrom(peer.Addr().Unmap(), peer.Port()), err
}

// Bridge returns a socket that leads to c, whatever c is: a loop serves only sockets. Both end together.
func Bridge(c net.Conn) (net.Conn, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		c.Close()
		return nil, err
	}
	var ends [2]net.Conn
	for i, fd := range pair {
		unix.CloseOnExec(fd)
		f := os.NewFile(uintptr(fd), "bridge")
		if ends[i], err = net.FileConn(f); err != nil {
			c.Close()
			return nil, errors.Join(err, f.Close())
		}
		_ = f.Close() // FileConn has a copy
	}
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
		from.Close()
	}
	go pass(ends[1], c)
	go pass(c, ends[1])
	return ends[0], nil
}

func closeFD(fd int) { _ = unix.Close(fd) }

// lastWords makes sure that the peer can read the last bytes, such as a final -ERR. If a
// socket is closed with unread input, the connection is reset and the peer loses all
// bytes that it has not read. So lastWords closes the sending side first, and discards a
// bounded amount of input.
func lastWords(fd int) {
	_ = unix.Shutdown(fd, unix.SHUT_WR)
	var scratch [8 << 10]byte
	for range 256 {
		if _, err := read(fd, scratch[:]); err != nil {
			return
		}
	}
}
