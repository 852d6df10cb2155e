package jetstream

import "sync"

// controller is the goroutine that manages the list of streams. Requests that
// create, change, delete or list streams run on it, one after the other.
type controller struct {
	mu       sync.Mutex // guards calls, deferred, bytes, funcs, closed and full
	calls    []*call
	deferred int   // number of calls that wait for a change of their stream
	bytes    int64 // of all waiting calls
	funcs    []func()
	closed   bool
	bell     chan struct{}
	done     chan struct{}
	limit    int   // number of calls that may wait
	bytesMax int64 // their bytes
	full     bool
	room     func() // called when the controller takes calls again
}

func newController(limit int, bytesMax int64, room func()) *controller {
	c := &controller{bell: make(chan struct{}, 1), done: make(chan struct{}), limit: limit, bytesMax: bytesMax, room: room}
	go c.run()
	return c
}

// take queues a call. If too many are waiting, the client that sent it is not
// read for a while.
func (c *controller) take(call *call) Verdict {
	c.mu.Lock()
	c.calls = append(c.calls, call)
	c.bytes += int64(call.size)
	full := len(c.calls)+c.deferred >= c.limit || c.bytes >= c.bytesMax
	c.full = c.full || full
	c.mu.Unlock()
	c.ring()
	if full {
		return TakenFull
	}
	return Taken
}

// count adds a deferred call to the waiting ones, or removes it if by is -1. On the controller.
func (c *controller) count(call *call, by int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deferred += by
	c.bytes += int64(by * call.size)
}

// do runs f on the controller, before the waiting calls. Any goroutine may call
// it.
func (c *controller) do(f func()) {
	c.mu.Lock()
	c.funcs = append(c.funcs, f)
	c.mu.Unlock()
	c.ring()
}

func (c *controller) ring() {
	select {
	case c.bell <- struct{}{}:
	default:
	}
}

func (c *controller) run() {
	defer close(c.done)
	for range c.bell {
		for c.step() {
		}
		c.mu.Lock()
		closed := c.closed
		c.mu.Unlock()
		if closed {
			return
		}
	}
}

// step runs one function or call. It returns false if none is waiting.
func (c *controller) step() bool {
	c.mu.Lock()
	var f func()
	switch {
	case len(c.funcs) > 0:
		f = c.funcs[0]
		c.funcs[0] = nil
		c.funcs = c.funcs[1:]
	case len(c.calls) > 0 && !c.closed:
		f = c.calls[0].run
		c.bytes -= int64(c.calls[0].size)
		c.calls[0] = nil
		c.calls = c.calls[1:]
	}
	room := c.full && len(c.calls)+c.deferred <= c.limit/2 && c.bytes <= c.bytesMax/2
	c.full = c.full && !room
	c.mu.Unlock()
	if room {
		c.room()
	}
	if f != nil {
		f()
	}
	return f != nil
}

// close ends the controller after its current task.
func (c *controller) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.ring()
	<-c.done
}
