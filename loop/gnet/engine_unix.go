//go:build unix

package gnet

import (
	"errors"
	"os"
	"sync/atomic"

	gerrors "github.com/panjf2000/gnet/v2/pkg/errors"
	"github.com/panjf2000/gnet/v2/pkg/netpoll"
	"github.com/panjf2000/gnet/v2/pkg/queue"
	"golang.org/x/sys/unix"

	"peregrine/loop"
	"peregrine/loop/internal/table"
)

// Engine implements loop.Engine.
type Engine struct {
	poller *netpoll.Poller
	ev     loop.Events
	fds    table.Table[socket] // by descriptor
	chore  queue.Func
	end    error

	// unread lists the descriptors that get a read without an event. spare is the list of the previous turn.
	unread, spare []int

	// A Wake during Woken goes through a pipe, see doc.go.
	inside atomic.Bool // Woken runs
	pipe   [2]int
}

// socket is the state of a descriptor.
type socket struct {
	known    bool
	paused   bool
	readable bool // the poller has reported input that may not be read yet
	ended    bool // the peer has closed its side, so the reads must go on until they fail
	listed   bool // in Engine.unread
	write    bool // the poller reports when the socket takes bytes again
}

// New opens a poller.
func New() (loop.Engine, error) {
	p, err := netpoll.OpenPoller()
	if err != nil {
		return nil, err
	}
	e := &Engine{poller: p}
	e.chore = func(any) error { return e.woken() }
	if err := unix.Pipe(e.pipe[:]); err != nil {
		_ = p.Close()
		return nil, os.NewSyscallError("pipe", err)
	}
	for _, fd := range e.pipe {
		unix.CloseOnExec(fd)
		if err == nil {
			err = unix.SetNonblock(fd, true)
		}
	}
	if err == nil {
		err = p.AddRead(&netpoll.PollAttachment{FD: e.pipe[0]}, false)
	}
	if err != nil {
		_ = e.Close()
		return nil, err
	}
	return e, nil
}

func (e *Engine) woken() error {
	e.inside.Store(true)
	err := e.ev.Woken()
	e.inside.Store(false)
	if err != nil {
		e.end = err
		return gerrors.ErrEngineShutdown
	}
	return nil
}

// Run implements loop.Engine.
func (e *Engine) Run(ev loop.Events) error {
	e.ev = ev
	err := e.poller.Polling(e.event)
	if errors.Is(err, gerrors.ErrEngineShutdown) && e.end != nil {
		return e.end
	}
	return err
}

func (e *Engine) event(fd int, event netpoll.IOEvent, flags netpoll.IOFlags) error {
	if fd == e.pipe[0] {
		var rings [64]byte
		_, _ = unix.Read(fd, rings[:])
		e.readListed()
		return e.woken()
	}
	s := e.fds.Ref(fd)
	if s == nil {
		return nil
	}
	broken := netpoll.IsErrorEvent(event, flags)
	s.ended = s.ended || broken || event&peerClosed != 0
	s.readable = s.readable || s.ended || netpoll.IsReadEvent(event)
	if s.write && (broken || netpoll.IsWriteEvent(event)) {
		e.ev.Writable(fd)
	}
	if !e.fds.Get(fd).listed {
		e.read(fd)
	}
	return nil
}

// read reads a descriptor once, if it has input and is not paused. It lists the descriptor if more input may be left.
func (e *Engine) read(fd int) {
	if s := e.fds.Get(fd); !s.readable || s.paused {
		return
	}
	if b := e.ev.ReadBuffer(fd); b != nil {
		n, err := loop.ReadFD(fd, b)
		s := e.fds.Ref(fd)
		s.readable = err != loop.ErrAgain && (err != nil || n == len(b) || s.ended)
		if err != loop.ErrAgain {
			e.ev.Received(fd, n, err)
		}
	}
	e.list(fd)
}

// list schedules a read for the next turn, if the descriptor needs one.
func (e *Engine) list(fd int) {
	s := e.fds.Ref(fd)
	if s == nil || !s.readable || s.paused || s.listed {
		return
	}
	s.listed = true
	e.unread = append(e.unread, fd)
	if len(e.unread) == 1 {
		_ = e.ring() // fails only after Close
	}
}

func (e *Engine) readListed() {
	listed := e.unread
	e.unread = e.spare[:0]
	for _, fd := range listed {
		if s := e.fds.Ref(fd); s != nil && s.listed {
			s.listed = false
			e.read(fd)
		}
	}
	e.spare = listed
}

// ring causes an event of the pipe.
func (e *Engine) ring() error {
	if _, err := unix.Write(e.pipe[1], []byte{0}); err != nil && err != unix.EAGAIN { // if the pipe is full, the bell has already rung
		return os.NewSyscallError("write", err)
	}
	return nil
}

// Wake implements loop.Engine. Any goroutine.
func (e *Engine) Wake() error {
	if e.inside.Load() {
		return e.ring()
	}
	return e.poller.Trigger(queue.HighPriority, e.chore, nil)
}

// Add implements loop.Engine.
func (e *Engine) Add(fd int) error {
	if err := e.poller.AddRead(&netpoll.PollAttachment{FD: fd}, true); err != nil {
		return err
	}
	e.fds.Put(fd, socket{known: true})
	return nil
}

// Remove implements loop.Engine.
func (e *Engine) Remove(fd int) error {
	if !e.fds.Get(fd).known {
		return nil
	}
	e.fds.Delete(fd)
	return e.poller.Delete(fd)
}

// Pause implements loop.Engine.
func (e *Engine) Pause(fd int) error {
	if s := e.fds.Ref(fd); s != nil {
		s.paused = true
	}
	return nil
}

// Resume implements loop.Engine.
func (e *Engine) Resume(fd int) error {
	if s := e.fds.Ref(fd); s != nil {
		s.paused = false
		e.list(fd)
	}
	return nil
}

// Write implements loop.Engine.
func (e *Engine) Write(fd int, iov [][]byte) (int, error) {
	n, err := loop.WriteFD(fd, iov)
	s := e.fds.Ref(fd)
	full := err == loop.ErrAgain
	if s == nil || (!full && !s.write) {
		return n, err // without s, the connection was rejected before Add; its last bytes may be lost
	}
	modify := e.poller.ModRead
	if full {
		modify = e.poller.ModReadWrite
	}
	s.write = full
	if failed := modify(&netpoll.PollAttachment{FD: fd}, true); failed != nil && (err == nil || full) {
		err = failed
	}
	return n, err
}

// Close implements loop.Engine.
func (e *Engine) Close() error {
	return errors.Join(unix.Close(e.pipe[0]), unix.Close(e.pipe[1]), e.poller.Close())
}
