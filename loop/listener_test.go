//go:build unix

package loop

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The kernel must not probe idle connections: devices would pay for each packet, and a
// network outage of less than a minute would close them. The server's own PING does that.
func TestNoKeepAlive(t *testing.T) {
	l, err := Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	probed := make(chan int, 1)
	go func() {
		_ = l.Serve(func(fd int, _ netip.AddrPort) {
			on, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE)
			if err != nil {
				on = -1
			}
			probed <- on
			_ = unix.Close(fd)
		}, func(error, time.Duration) {})
	}()
	t.Cleanup(l.Close)
	nc, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if on := <-probed; on != 0 {
		t.Errorf("SO_KEEPALIVE is %d", on)
	}
}
