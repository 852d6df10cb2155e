package sockets

import (
	"io"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"peregrine/internal/base/memory"
)

// fullPair returns the ends of a socket pair, which have both written so many bytes that nobody has read.
func fullPair(t *testing.T, set *Set, size int) (ends [2]*conn) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	for i, fd := range fds {
		file := os.NewFile(uintptr(fd), "pair")
		c, err := net.FileConn(file)
		file.Close()
		if err != nil {
			t.Fatal(err)
		}
		ends[i] = set.Wrap(c, 0).(*conn)
		t.Cleanup(func() { ends[i].Close() })
		if _, err := ends[i].Write(make([]byte, size)); err != nil {
			t.Fatal(err)
		}
	}
	return ends
}

func TestClosedEndOfAPairKeepsItsUnreadBytesReserved(t *testing.T) {
	const size = 64 << 10
	for _, readsRest := range []bool{false, true} {
		b := memory.New(64<<20, true)
		set := NewSet(b)
		ends := fullPair(t, set, size)
		ends[0].late.Store(true) // a TCP socket would drop the bytes
		ends[0].Close()
		for range 2 * lingerSweeps {
			set.sweep()
		}
		if used := set.send.Used(); used < size-sendBase || used >= 2*(size-sendBase) {
			t.Errorf("%d bytes are unread, and %d are reserved", size, used)
		}
		if readsRest {
			ends[1].SetReadDeadline(time.Now().Add(time.Minute))
			if n, err := io.CopyN(io.Discard, ends[1], size+1); n != size || err != io.EOF {
				t.Errorf("%d of %d bytes have arrived, and then: %v", n, size, err)
			}
		}
		ends[1].Close()
		set.sweep()
		for _, u := range b.Usage() {
			if u.Bytes != 0 {
				t.Errorf("left: %+v", u)
			}
		}
	}
}

func TestClosedSetKeepsNoEndOfAPair(t *testing.T) {
	set := NewSet(memory.New(64<<20, true))
	ends := fullPair(t, set, 64<<10)
	ends[0].Close()
	set.Close()
	if ends[0].socket.fd >= 0 || ends[1].socket.fd < 0 {
		t.Errorf("the closed end has descriptor %d, and the open end %d", ends[0].socket.fd, ends[1].socket.fd)
	}
}
