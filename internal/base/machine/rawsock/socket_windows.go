package rawsock

import (
	"errors"
	"net"
	"syscall"
	"time"
)

// Available is false, so only LimitSegment is called.
const Available = false

type (
	Socket int
	Poller struct{}
)

// LimitSegment returns nil, because Windows chooses the size of segments.
func LimitSegment(int) func(network, address string, c syscall.RawConn) error { return nil }

func Adopt(net.Conn) (Socket, error)           { return -1, errors.ErrUnsupported }
func Pipe() ([2]Socket, error)                 { return [2]Socket{}, errors.ErrUnsupported }
func (Socket) Peek([]byte) (int, error)        { return 0, errors.ErrUnsupported }
func (Socket) Read([]byte) (int, error)        { return 0, errors.ErrUnsupported }
func (Socket) Write([]byte) (int, error)       { return 0, errors.ErrUnsupported }
func (Socket) SetTimeouts(time.Duration)       {}
func (Socket) Shutdown()                       {}
func (Socket) Close()                          {}
func NewPoller() (*Poller, error)              { return nil, errors.ErrUnsupported }
func (*Poller) Add(Socket, int) error          { return errors.ErrUnsupported }
func (*Poller) Remove(Socket)                  {}
func (*Poller) Wait([]int, int) ([]int, error) { return nil, errors.ErrUnsupported }
func (*Poller) Close()                         {}
