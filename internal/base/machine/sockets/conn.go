package sockets

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"peregrine/internal/base/memory"
)

// conn is a net.Conn within the budget.
type conn struct {
	net.Conn
	socket  *Socket
	writing sync.Mutex
	late    atomic.Bool // a write has missed its deadline
}

// Wrap is Open for a connection that goroutines serve. These take so many further bytes of state.
func (set *Set) Wrap(c net.Conn, state int64) net.Conn {
	wrapped := &conn{Conn: c}
	ready := make(chan struct{})
	defer close(ready)
	control(c, func(fd int) {
		wrapped.socket = set.Open(fd, false, func() {
			go func() {
				<-ready
				wrapped.late.Store(true)
				wrapped.Close()
			}()
		})
	})
	if wrapped.socket == nil {
		return c
	}
	wrapped.socket.Charge(state)
	return wrapped
}

// Listener returns a listener that wraps the connections of l.
func (set *Set) Listener(l net.Listener, state int64) net.Listener { return listener{l, set, state} }

type listener struct {
	net.Listener
	set   *Set
	state int64
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.set.Wrap(c, l.state), nil
}

// PrepareListener makes the connections of l begin with minimal receive buffers, if the limit of b is hard.
func PrepareListener(b *memory.Budget, l net.Listener) {
	if b.Hard() {
		control(l, prepareListener)
	}
}

// control calls f with the descriptor of a socket, if it has one.
func control(socket any, f func(fd int)) {
	if c, ok := socket.(syscall.Conn); ok {
		if raw, err := c.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { f(int(fd)) })
		}
	}
}

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.socket.Received(n)
	return n, err
}

func (c *conn) Write(b []byte) (written int, err error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	var waited time.Duration
	for written < len(b) && err == nil {
		var n int
		room := c.socket.Room(min(len(b)-written, 4*memory.Portion))
		n, err = c.Conn.Write(b[written : written+room]) // an empty write checks the deadline
		c.socket.Wrote(n)
		written += n
		if n > 0 {
			waited = 0
		} else if err == nil {
			pause := RetryAfter(waited)
			time.Sleep(pause)
			waited += pause
		}
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.late.Store(true)
	}
	return written, err
}

// CloseWrite lets net/http end a response before it closes a connection with unread input.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

func (c *conn) Close() error {
	c.socket.Close(c.late.Load())
	return c.Conn.Close()
}
