package httpapi

import (
	"container/list"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// A stranger is a connection on which no login has succeeded. Strangers may hold memory with incomplete requests, so there are at
// most strangersMax. Further connections wait in the listener's backlog until a stranger logs in, leaves, or is strangerGrace
// old; then that one is closed.
const (
	strangersMax  = 1024
	strangerGrace = 2 * time.Second
)

// connections counts the open HTTP connections.
type connections struct {
	mu        sync.Mutex // guards the rest
	open      map[net.Conn]*connection
	strangers list.List     // of *connection, the oldest first
	room      chan struct{} // closed when a stranger has gone; nil while admit does not wait
}

type connection struct {
	socket   net.Conn // below TLS, because closing it must not wait
	opened   time.Time
	known    atomic.Bool
	stranger *list.Element // guarded by connections.mu; nil after a login
}

// connectionKey finds the *connection in the context of a request.
type connectionKey struct{}

// admit runs on the listener's goroutine. It closes a connection beyond max.
func (cs *connections) admit(c net.Conn, max int) *connection {
	conn := &connection{socket: c}
	if secure, ok := c.(*tls.Conn); ok {
		conn.socket = secure.NetConn()
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.makeRoom()
	if len(cs.open) >= max {
		conn.socket.Close()
		return conn
	}
	if cs.open == nil {
		cs.open = make(map[net.Conn]*connection)
	}
	cs.open[c] = conn
	conn.opened = time.Now()
	conn.stranger = cs.strangers.PushBack(conn)
	return conn
}

// makeRoom returns when there are less than strangersMax strangers. It releases the lock while it waits.
func (cs *connections) makeRoom() {
	for cs.strangers.Len() >= strangersMax {
		oldest := cs.strangers.Front().Value.(*connection)
		left := strangerGrace - time.Since(oldest.opened)
		if left <= 0 {
			oldest.socket.Close()
			cs.unlist(oldest)
			continue
		}
		room := make(chan struct{})
		cs.room = room
		cs.mu.Unlock()
		select {
		case <-room:
		case <-time.After(left):
		}
		cs.mu.Lock()
	}
}

// trust notes that a login has succeeded on a connection.
func (cs *connections) trust(c *connection) {
	if counted, ok := c.socket.(*headerConn); ok {
		counted.trusted.Store(true)
		counted.all.follow(counted, http.StateActive) // net/http does not report a request that it had buffered completely
	}
	if c.known.Load() {
		return
	}
	c.known.Store(true)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.unlist(c)
}

func (cs *connections) remove(c net.Conn) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if conn := cs.open[c]; conn != nil {
		delete(cs.open, c)
		cs.unlist(conn)
	}
}

func (cs *connections) unlist(c *connection) {
	if c.stranger == nil {
		return
	}
	cs.strangers.Remove(c.stranger)
	c.stranger = nil
	if cs.room != nil {
		close(cs.room)
		cs.room = nil
	}
}
