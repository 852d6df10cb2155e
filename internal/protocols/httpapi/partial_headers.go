package httpapi

import (
	"bytes"
	"container/list"
	"crypto/tls"
	"math"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/logging"
	"peregrine/internal/base/memory"
)

const (
	// headerLineBytes is about the memory of a parsed header line without its text.
	headerLineBytes = 112
	// shortLine is the size of the lines that encrypted input is assumed to consist of.
	shortLine = 8
	// usualHeaderBytes is a part of the memory of each connection.
	usualHeaderBytes = 4 << 10
)

// partialHeaders bounds the headers that net/http has parsed before any handler runs, under a hard limit. Ordinary clients complete
// theirs at once, so the connection that has waited longest is closed.
type partialHeaders struct {
	pool *memory.Pool // nil: there is no bound
	log  logging.DebugLog

	mu     sync.Mutex // guards the rest
	large  list.List  // of *headerConn, the oldest first
	bytes  int64
	closed int64
}

// headerConn estimates the memory of a request from the input that precedes its handler.
type headerConn struct {
	net.Conn
	all       *partialHeaders
	secure    bool
	answered  atomic.Bool  // input before the first write is no header if the connection has TLS
	active    atomic.Bool  // a handler runs, or the connection has ended
	trusted   atomic.Bool  // a login has succeeded
	deadlines atomic.Int32 // calls of SetReadDeadline since the last response, until the next read
	estimate  atomic.Int64
	last      atomic.Int64 // the estimate for the last read before a login, which may have begun the next request

	// Guarded by all.mu.
	counted int64
	element *list.Element
}

type headerListener struct {
	net.Listener
	all    *partialHeaders
	secure bool
}

func (l headerListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &headerConn{Conn: c, all: l.all, secure: l.secure}, nil
}

func (c *headerConn) Read(b []byte) (int, error) {
	if c.deadlines.Swap(math.MinInt32) > 1 && c.trusted.Load() && !c.active.Load() {
		c.countPipelined()
	}
	n, err := c.Conn.Read(b)
	if n == 0 || (c.active.Load() && c.trusted.Load()) {
		return n, err
	}
	lines := bytes.Count(b[:n], []byte{'\n'})
	if c.secure && c.answered.Load() {
		lines = n / shortLine
	}
	estimate := int64(n + lines*headerLineBytes)
	c.last.Store(estimate)
	if !c.active.Load() && c.estimate.Add(estimate) > usualHeaderBytes {
		c.all.recount(c)
	}
	return n, err
}

// SetReadDeadline reveals a pipelined request: net/http sets one deadline to await a request, and others to parse it.
func (c *headerConn) SetReadDeadline(t time.Time) error {
	c.deadlines.Add(1)
	return c.Conn.SetReadDeadline(t)
}

// countPipelined assumes the worst of a header whose beginning has arrived with the previous request.
func (c *headerConn) countPipelined() {
	if c.all.counted() > c.all.pool.Limit() { // the header is parsed already, and closing older connections frees memory only later
		c.Close()
		return
	}
	buffered := int64(4 << 10)
	if c.secure {
		buffered += 16 << 10 // a record
	}
	c.estimate.Store(buffered / shortLine * headerLineBytes)
	c.all.recount(c)
}

func (c *headerConn) Write(b []byte) (int, error) {
	c.answered.Store(true)
	return c.Conn.Write(b)
}

// CloseWrite lets net/http end a response before it closes a connection with unread input.
func (c *headerConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// follow is called for each state of a connection.
func (h *partialHeaders) follow(conn net.Conn, state http.ConnState) {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	if c, ok := conn.(*headerConn); ok {
		c.active.Store(state != http.StateNew && state != http.StateIdle)
		if state == http.StateIdle {
			c.deadlines.Store(0)
		}
		buffered := int64(0)
		if state == http.StateIdle && !c.trusted.Load() {
			buffered = c.last.Load()
		}
		if max(c.estimate.Swap(buffered), buffered) > usualHeaderBytes {
			h.recount(c)
		}
	}
}

// recount takes the present estimate of a connection, and closes others if the sum is too large.
func (h *partialHeaders) recount(c *headerConn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c.active.Load() {
		h.set(c, 0)
		return
	}
	h.set(c, max(c.estimate.Load()-usualHeaderBytes, 0))
	for h.large.Len() > 1 && h.bytes > 2*h.pool.Limit() { // most estimates are far too high
		oldest := h.large.Front().Value.(*headerConn)
		h.set(oldest, 0)
		oldest.Close()
		h.closed++
		if h.closed&(h.closed-1) == 0 {
			h.log.Warnf("The HTTP API has no memory for more incomplete headers, and has closed %d connections so far", h.closed)
		}
	}
}

func (h *partialHeaders) counted() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.bytes
}

func (h *partialHeaders) set(c *headerConn, bytes int64) {
	h.pool.Add(bytes - c.counted)
	h.bytes += bytes - c.counted
	c.counted = bytes
	if bytes > 0 && c.element == nil {
		c.element = h.large.PushBack(c)
	} else if bytes == 0 && c.element != nil {
		h.large.Remove(c.element)
		c.element = nil
	}
}
