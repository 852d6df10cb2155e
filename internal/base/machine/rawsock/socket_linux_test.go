package rawsock

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// A socket of the generator that Go's poller watches would make the server wake two threads for each message.
func TestAdoptedSocketIsInNoPoller(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	nc, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	c, err := Adopt(nc)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if n := pollersOf(t, c); n != 0 {
		t.Errorf("%d pollers watch the socket", n)
	}
	p, err := NewPoller()
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err := p.Add(c, 0); err != nil || pollersOf(t, c) != 1 {
		t.Errorf("with a reader: %d pollers, error %v", pollersOf(t, c), err)
	}
}

// pollersOf counts the epoll instances of the process that watch a socket, see proc_pid_fdinfo(5).
func pollersOf(t *testing.T, fd Socket) (n int) {
	var socket unix.Stat_t
	if err := unix.Fstat(int(fd), &socket); err != nil {
		t.Fatal(err)
	}
	names, _ := filepath.Glob("/proc/self/fdinfo/*")
	for _, name := range names {
		info, _ := os.ReadFile(name) // the descriptor may be closed by now
		n += bytes.Count(info, fmt.Appendf(nil, " ino:%x ", socket.Ino))
	}
	return n
}
