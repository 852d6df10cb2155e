package loop

import (
	"io"
	"net"
	"net/netip"

	"peregrine/loop/internal/netsock"
)

// On Windows, a descriptor is a number of package netsock.

func read(fd int, b []byte) (int, error) {
	n, err := netsock.Get(fd).Read(b)
	if n == 0 && err == nil {
		err = ErrAgain
	}
	return n, err
}

func writev(fd int, iov [][]byte) (int, error) {
	n, full, err := netsock.Get(fd).Write(iov)
	if full {
		err = ErrAgain
	}
	return n, err
}

func peerState(fd int) PeerState {
	switch netsock.Get(fd).Ended() {
	case nil:
		return PeerThere
	case io.EOF:
		return PeerDone
	}
	return PeerGone
}

// lastWords does nothing, because Socket.Close lets the peer read the last bytes.
func lastWords(int) {}

func closeFD(fd int) { netsock.Get(fd).Close() }

// Pipe returns the two ends of a connection within the process: a descriptor for
// Group.Adopt, and the other end as a net.Conn.
func Pipe() (fd int, far net.Conn, err error) {
	near, far := net.Pipe()
	return netsock.Adopt(near), far, nil
}

// Descriptor returns a descriptor of c for Group.AdoptLink. The caller must not use c again. peer is not valid if c is
// no TCP connection.
func Descriptor(c net.Conn) (fd int, peer netip.AddrPort, err error) {
	if tcp, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		peer = tcp.AddrPort()
	}
	return netsock.Adopt(c), netip.AddrPortFrom(peer.Addr().Unmap(), peer.Port()), nil
}

// Bridge returns c, because Descriptor accepts any connection.
func Bridge(c net.Conn) (net.Conn, error) { return c, nil }
