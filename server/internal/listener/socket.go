package listener

import (
	"net"
	"net/netip"
	"runtime"
	"strconv"
	"sync/atomic"
	"time"

	"peregrine/internal/base/logging"
	"peregrine/internal/base/machine/descriptors"
	"peregrine/internal/base/memory"
	"peregrine/loop"
)

// Socket is the TCP port of a listener. Until Listen succeeds, the other methods do nothing. Any goroutine may use it.
type Socket struct {
	bound  atomic.Pointer[loop.Listener]
	memory atomic.Pointer[memory.Budget]
}

// AcceptLog describes the log lines for errors of accept. Their texts are nats-server's and differ by listener.
type AcceptLog struct {
	Log     logging.FatalLog
	Clients string // names the clients in the line for a temporary error
	Fatal   string // begins the line for an error that ends the listener
}

// Listen binds the port; 0 is any free one.
func (s *Socket) Listen(host string, port int, b *memory.Budget) error {
	ln, err := loop.Listen(net.JoinHostPort(host, strconv.Itoa(port)))
	if err == nil {
		ln.Within(b)
		s.memory.Store(b)
		s.bound.Store(ln)
	}
	return err
}

// Addr returns the bound address, or nil before Listen.
func (s *Socket) Addr() *net.TCPAddr {
	if ln := s.bound.Load(); ln != nil {
		return ln.Addr()
	}
	return nil
}

// A listener has a further acceptor for each processorsEach processors. One acceptor can keep about ten loops busy.
const processorsEach, helpersMax = 8, 15

// Accept starts goroutines that pass each new connection to adopt, at the same time.
func (s *Socket) Accept(l AcceptLog, adopt func(fd int, peer netip.AddrPort)) error {
	ln := s.bound.Load()
	if ln == nil {
		return nil
	}
	ln.Helpers = min(runtime.GOMAXPROCS(0)/processorsEach, helpersMax)
	gate := descriptors.NewGate(descriptors.Clients, l.Clients, l.Log.Warnf).Within(s.memory.Load())
	return ln.Serve(gate.Guard(adopt, loop.CloseFD), func(err error, retry time.Duration) {
		if retry == 0 {
			l.Log.Fatalf("%s: %v", l.Fatal, err)
			return
		}
		l.Log.Errorf("Temporary %s Accept Error (%v), sleeping %dms", l.Clients, err, retry.Milliseconds())
	})
}

// StopAccepting implements Listener. It waits for the goroutines of Accept.
func (s *Socket) StopAccepting() {
	if ln := s.bound.Load(); ln != nil {
		ln.Close()
	}
}
