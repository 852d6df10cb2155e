package websocket

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"peregrine/conformance/harness"
)

// breakListener ends a listening socket of another process from outside, as "ss --kill" does.
func breakListener(t *testing.T, pid int, address string) {
	t.Helper()
	_, port, err := net.SplitHostPort(address)
	harness.Must(t, err)
	process, err := unix.PidfdOpen(pid, 0)
	harness.Must(t, err)
	defer unix.Close(process)
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	harness.Must(t, err)
	for _, e := range open {
		n, err := strconv.Atoi(e.Name())
		harness.Must(t, err)
		fd, err := unix.PidfdGetfd(process, n, 0)
		if errors.Is(err, unix.EBADF) {
			continue // closed meanwhile
		}
		harness.Must(t, err)
		name, err := unix.Getsockname(fd)
		if a, ok := name.(*unix.SockaddrInet4); err == nil && ok && strconv.Itoa(a.Port) == port {
			err = unix.Shutdown(fd, unix.SHUT_RDWR)
			_ = unix.Close(fd)
			harness.Must(t, err)
			return
		}
		_ = unix.Close(fd)
	}
	t.Fatalf("no socket listens on %s", address)
}

// TestListenerDies: a server that cannot accept WebSocket clients any more ends, so that its
// supervisor starts it again.
func TestListenerDies(t *testing.T) {
	compare(t, "", "", func(s *seat) {
		breakListener(s.t, s.PID(), s.web)
		s.note("%s, status %d", s.Await(`\[FTL\] (websocket listener error: accept tcp) ` + regexpQuote(s.web) + `: .*invalid argument$`)[1],
			s.Exit())
	})
	s := start(t, harness.Peregrine, "", "")
	breakListener(t, s.PID(), s.Addr)
	s.Await(`\[FTL\] Client Accept error: accept tcp `)
	if status := s.Exit(); status != 1 {
		t.Errorf("without the listener for other clients: status %d", status)
	}
}
