package loop

import (
	"slices"
	"time"
)

// A connection drains when its output has ended but its input has not (I6). The socket is shut down in both directions, so it
// receives nothing more, and reads end after the bytes that it has already. The handler gets these at its own pace.
//
//	open ── CloseAfterInput ──▶ last output is written ──▶ input is read ── its end ──▶ closed
//	  └──── a write fails, or the peer reads too slowly ──────▲

// Drainer is implemented by handlers that may want the remaining input of a connection whose output has failed.
type Drainer interface {
	// OutputFailed reports whether the connection drains. Otherwise it is aborted. Either way Closed gets err. OutputFailed may run
	// inside a call of Data or of Loop.Queue.
	OutputFailed(c *Conn, err error) (drain bool)
}

// CloseAfterInput is like Close, but the handler first gets all input that has arrived. It returns false and does nothing if that
// is not possible: inside the connection's own turn, or on a system that discards the input of a socket that is shut down.
// Close and Abort end the connection earlier, and keep err. Only the owner may call it.
func (c *Conn) CloseAfterInput(err error) bool {
	if c.loop.current == c || !c.canDrain() {
		return false
	}
	if c.ending == nil {
		c.startDrain(err)
		c.loop.AfterFunc(&c.ending.linger, lingerMax, func() { shutDown(c.fd) }) // the next write fails then
	}
	return true
}

// Unread returns a lower bound of the bytes that have arrived and that the handler has not consumed. Only the owner may call it,
// at the latest in Handler.Closed.
func (c *Conn) Unread() int {
	n, fd := c.partialLen()+c.filled, c.fd
	if c.tls != nil {
		n += len(c.tls.wire.left)
	}
	if fd < 0 {
		fd = c.ending.fd
	}
	return n + socketInput(fd)
}

// Silence returns the time since the last read, or 0 if input may wait for the handler. The beginning of a frame does not wait.
// Only the owner may call it.
func (c *Conn) Silence() time.Duration {
	if c.aside || c.pauses != 0 || slices.Contains(c.loop.resumed, c) || socketInput(c.fd) > 0 {
		return 0
	}
	return time.Duration(c.loop.turnAt - c.heardAt)
}

func (c *Conn) canDrain() bool {
	return keepsInput && !c.closing && c.inEngine && (c.tls == nil || c.tls.open)
}

func (c *Conn) draining() bool { return c.ending != nil && !c.closing }

func (c *Conn) startDrain(err error) {
	c.endWith(err)
	c.pause(pauseClosing) // reading would make room for more input
	c.loop.wakeWaiters(c, true)
	c.loop.markDirty(c)
}

// failOutput ends a connection that can take no more output.
func (c *Conn) failOutput(err error) {
	if c.draining() {
		shutDown(c.fd)
		return
	}
	if h, ok := c.h.(Drainer); !ok || !c.canDrain() || !h.OutputFailed(c, err) {
		c.Abort(err)
		return
	}
	shutDown(c.fd)
	c.startDrain(err)
}

// outputDone runs when nothing waits for the socket any more. err is the error of the last write.
func (c *Conn) outputDone(err error) {
	switch {
	case c.closing:
		c.loop.finishClose(c)
	case c.draining():
		c.loop.Cancel(&c.ending.linger)
		shutDown(c.fd)
		c.resume(pauseClosing)
	case err != nil:
		c.failOutput(err)
	}
}
