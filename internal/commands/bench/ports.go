package bench

import (
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
)

// givenPorts are the latest results of freePort, more than one run needs. A port looks free
// until the server listens on it.
var givenPorts struct {
	mu   sync.Mutex // guards last
	last [16]int
}

// freePort returns a loopback port that nobody listens on, and that it has not returned recently. The port is below the range from
// which the system assigns ports, so no other socket gets it by chance before the server listens.
func freePort() (int, error) {
	givenPorts.mu.Lock()
	defer givenPorts.mu.Unlock()
	const first, count, tries = 26000, 6000, 1000
	last := givenPorts.last[:]
	problem := error(nil)
	for range tries {
		port := first + rand.IntN(count)
		if slices.Contains(last, port) {
			continue
		}
		l, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port))
		problem = err
		if err == nil {
			copy(last[1:], last)
			last[0] = port
			return port, l.Close()
		}
	}
	return 0, fmt.Errorf("no free port from %d to %d: %w", first, first+count-1, problem)
}
