package loop

import (
	"errors"

	"peregrine/internal/base/park"
)

// ErrAgain is returned by Engine.Write if the socket took only a part of the
// bytes. Events.Writable is called when it can take more.
var ErrAgain = errors.New("loop: socket full")

// ErrStop ends Engine.Run if Events.Woken returns it.
var ErrStop = errors.New("loop: stop")

// Engine does the I/O of one loop. Only Wake may be called from other
// goroutines; all other methods belong to the goroutine in Run.
type Engine interface {
	// Run delivers events until Woken returns ErrStop or the poller fails.
	Run(ev Events) error
	// Wake makes Run call Woken soon.
	Wake() error
	// Add starts reading fd, which must be non-blocking.
	Add(fd int) error
	// Remove stops all events for fd. The caller closes fd.
	Remove(fd int) error
	// Pause stops reading fd; Resume continues. Writable events are not
	// affected.
	Pause(fd int) error
	Resume(fd int) error
	// Write writes as many bytes of iov as the socket takes now. If n is less
	// than all of them, the error is ErrAgain or the error of the connection.
	// iov is borrowed until Write returns.
	Write(fd int, iov [][]byte) (n int, err error)
	// Bell returns the bell with which the engine shares its thread, or nil if it cannot do that.
	Bell() *park.Bell
	// Close frees the poller after Run has returned.
	Close() error
}

// Events receives the events of an engine; Loop implements it.
type Events interface {
	// ReadBuffer returns the buffer for the next read of fd. nil means that fd must
	// not be read now: it is closed, or earlier input still waits for a turn. The
	// engine asks again at the next event for fd.
	ReadBuffer(fd int) []byte
	// Received reports that n bytes were read into the buffer from ReadBuffer.
	// err is io.EOF or the error of the read.
	Received(fd int, n int, err error)
	// Writable reports that fd takes bytes again after ErrAgain.
	Writable(fd int)
	// EndEvents follows events during which BatchWriter.More was true.
	EndEvents()
	// Woken is called after Wake.
	Woken() error
}
