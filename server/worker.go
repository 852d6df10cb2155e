package server

import (
	"sync/atomic"

	"peregrine/internal/delivery"
	"peregrine/loop"
)

// worker is the server's state on one loop: its sessions and the dispatcher of their
// messages.
type worker struct {
	*delivery.Dispatcher
	srv      *Server
	sessions *session // first of a linked list
	count    atomic.Int64
	info     infoScratch

	// These are the values of the last session that has set them, for others to share.
	connect *connectOptions
	ident   *delivery.Ident
}

func newWorker(s *Server, lp *loop.Loop) *worker {
	return &worker{Dispatcher: s.hub.NewDispatcher(lp), srv: s}
}

func (w *worker) link(c *session) {
	c.next = w.sessions
	if c.next != nil {
		c.next.prev = c
	}
	w.sessions = c
	w.count.Add(1)
	w.ConnOpened()
}

func (w *worker) unlink(c *session) {
	if c.prev != nil {
		c.prev.next = c.next
	} else {
		w.sessions = c.next
	}
	if c.next != nil {
		c.next.prev = c.prev
	}
	c.prev, c.next = nil, nil
	w.count.Add(-1)
	w.ConnClosed()
	w.srv.connections.Add(-1)
}

// each calls f for every session of the loop. f may close the session.
func (w *worker) each(f func(c *session)) {
	for c := w.sessions; c != nil; {
		next := c.next
		f(c)
		c = next
	}
}

// onLoops runs f on every loop. It returns when all loops have run it or the server
// stops. It must not be called on a loop.
func (s *Server) onLoops(f func(w *worker)) {
	done := make(chan struct{}, len(s.workers))
	posted := 0
	for _, w := range s.workers {
		if w.Loop.Post(func() { f(w); done <- struct{}{} }) {
			posted++
		}
	}
	for range posted {
		select {
		case <-done:
		case <-s.quit:
			return
		}
	}
}
