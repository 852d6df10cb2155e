package bench

import (
	"net"
	"slices"
	"sync"
)

// givenPorts are the latest results of freePort, more than one run needs. A port is free for the system
// until the server listens on it, so the system may name it again for the server's next listener.
var givenPorts struct {
	mu   sync.Mutex // guards last
	last [16]int
}

// freePort returns a loopback port that nobody listens on, and that it has not returned lately.
func freePort() (int, error) {
	givenPorts.mu.Lock()
	defer givenPorts.mu.Unlock()
	for last := givenPorts.last[:]; ; {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return 0, err
		}
		defer l.Close() // not earlier, so that the next try gets another port
		if port := l.Addr().(*net.TCPAddr).Port; !slices.Contains(last, port) {
			copy(last[1:], last)
			last[0] = port
			return port, nil
		}
	}
}
