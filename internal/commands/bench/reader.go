package bench

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"

	"peregrine/internal/base/machine/rawsock"
)

// readBytes is the size of a reader thread's buffer: large enough that a
// saturated connection needs few system calls, and small enough for the L2
// cache.
const readBytes = 256 << 10

// wakeToken is the poller's token for the wake pipe.
const wakeToken = 1<<31 - 1

// reader is a thread that reads hundreds of connections. One wake-up serves all
// connections that have data, as in a client with an event loop.
type reader struct {
	poll *rawsock.Poller   // nil: each connection has a goroutine
	wake [2]rawsock.Socket // a pipe; a byte in it ends the thread
	stop atomic.Bool
	done sync.WaitGroup
	fail func(error)

	mu    sync.Mutex
	conns []*conn // by poller token
}

func newReader(fail func(error)) (*reader, error) {
	if !rawsock.Available {
		return &reader{fail: fail}, nil
	}
	p, err := rawsock.NewPoller()
	if err != nil {
		return nil, err
	}
	r := &reader{poll: p, fail: fail}
	if r.wake, err = rawsock.Pipe(); err != nil {
		p.Close()
		return nil, err
	}
	if err := p.Add(r.wake[0], wakeToken); err != nil {
		return nil, err
	}
	r.done.Add(1)
	go r.run()
	return r, nil
}

// watch gives the read side of c to the thread, which calls feed.
func (r *reader) watch(c *conn, f feeder) error {
	c.feed = f
	if c.raw != nil {
		r.done.Add(1)
		go r.readTLS(c)
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.conns = append(r.conns, c)
	return r.poll.Add(c.fd, len(r.conns)-1)
}

func (r *reader) run() {
	defer r.done.Done()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	buf := make([]byte, readBytes)
	var ready []int
	for !r.stop.Load() {
		var err error
		ready, err = r.poll.Wait(ready[:0], 1000)
		if err != nil {
			r.fail(err)
			return
		}
		for _, token := range ready {
			if token == wakeToken {
				return
			}
			r.mu.Lock()
			c := r.conns[token]
			r.mu.Unlock()
			if err := r.readOnce(c, buf); err != nil {
				r.poll.Remove(c.fd)
				if !c.closing.Load() {
					r.fail(err)
				}
			}
		}
	}
}

func (r *reader) readOnce(c *conn, buf []byte) error {
	n, err := c.read(buf)
	if err != nil {
		return err
	}
	if n == 0 {
		return errClosed
	}
	return c.feed.feed(buf[:n], nanotime())
}

func (r *reader) readTLS(c *conn) {
	defer r.done.Done()
	buf := make([]byte, readBytes)
	for {
		n, err := c.read(buf)
		if err == nil {
			err = c.feed.feed(buf[:n], nanotime())
		}
		if err != nil {
			if !c.closing.Load() {
				r.fail(fmt.Errorf("read: %w", err))
			}
			return
		}
	}
}

// close ends the thread. Call hangUp on its connections first.
func (r *reader) close() {
	r.stop.Store(true)
	if r.poll == nil {
		r.done.Wait()
		return
	}
	r.wake[1].Write([]byte{0})
	r.done.Wait()
	r.poll.Close()
	r.wake[0].Close()
	r.wake[1].Close()
}
