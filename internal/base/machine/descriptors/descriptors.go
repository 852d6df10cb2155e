package descriptors

import (
	"net"
	"net/netip"
	"sync"
	"time"

	"peregrine/internal/base/memory"
)

// A Use is a purpose of descriptors. Its value is the number of eighths of the reserve that it leaves to others.
type Use int

// These are the uses, in the order in which they are refused.
const (
	Clients    Use = 8 // of all protocols, and leaf nodes
	Monitoring Use = 6
	Servers    Use = 2 // routes and gateways that are accepted
	Reads      Use = 1 // of stored files
)

// end returns the lowest number that u may not have.
func (u Use) end(limit int) int { return limit - reserveOf(limit)*int(u)/8 }

func reserveOf(limit int) int { return min(max(limit/32, 64), 2048, limit/2) }

// ForWrites returns the number of descriptors that no Use may take.
func ForWrites() int { return max(reserveOf(limit())*int(Reads)/8, 1) }

// cachedMax bounds the cached files under a high limit, because each may also have a mapping.
const cachedMax = 8 << 10

// MayCache reports whether a cache may keep count files open, of which fd is the newest.
func MayCache(count int64, fd int) bool {
	n := limit()
	return count <= int64(min(n/8, cachedMax)) && fd < Clients.end(n)
}

// Allows reports whether u may keep a new descriptor.
func (u Use) Allows(fd int) bool { return fd < u.end(limit()) }

// warnEvery is the least time between two lines of a Gate.
const warnEvery = 10 * time.Second

// A Gate refuses the connections of one listener that would take reserved descriptors.
type Gate struct {
	use   Use
	name  string
	warnf func(format string, args ...any)
	state *memory.Pool

	mu       sync.Mutex // guards the rest
	refused  int
	warnedAt time.Time
}

// NewGate returns a Gate. name is the kind of its connections in the log.
func NewGate(u Use, name string, warnf func(format string, args ...any)) *Gate {
	return &Gate{use: u, name: name, warnf: warnf}
}

// Within makes g also refuse the connections for which b has no memory, and returns g.
func (g *Gate) Within(b *memory.Budget) *Gate {
	g.state = b.Pool(memory.Connections)
	return g
}

// Admits reports whether a new connection may stay. Otherwise the caller must close it at once, because a burst of connections
// that wait for an error message would take the reserve.
func (g *Gate) Admits(fd int) bool {
	fits := g.state.Admits(0)
	if fits && g.use.Allows(fd) {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.refused++
	if time.Since(g.warnedAt) >= warnEvery {
		g.warnedAt = time.Now()
		if !fits {
			g.warnf("%s connections are refused, %d so far: the server has no memory for more (see docs/operations.md#memory-is-full)",
				g.name, g.refused)
			return false
		}
		n := limit()
		g.warnf("%s connections are refused, %d so far: %d of %d file descriptors are in use, and the server needs the rest "+
			"(see docs/operations.md#a-limit-is-reached)", g.name, g.refused, g.use.end(n), n)
	}
	return false
}

// Guard returns a function that passes admitted connections to adopt, and the others to drop.
func (g *Gate) Guard(adopt func(fd int, peer netip.AddrPort), drop func(fd int)) func(int, netip.AddrPort) {
	return func(fd int, peer netip.AddrPort) {
		if g.Admits(fd) {
			adopt(fd, peer)
		} else {
			drop(fd)
		}
	}
}

// Listener returns a listener that accepts only the admitted connections of l.
func (g *Gate) Listener(l net.Listener) net.Listener { return guarded{l, g} }

type guarded struct {
	net.Listener
	gate *Gate
}

func (l guarded) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || l.gate.Admits(numberOf(c)) {
			return c, err
		}
		_ = c.Close()
	}
}

// numberOf returns the descriptor of a TCP connection, or 0.
func numberOf(c net.Conn) (fd int) {
	if tcp, ok := c.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			_ = raw.Control(func(n uintptr) { fd = int(n) })
		}
	}
	return fd
}
