package rawsock

import (
	"os"

	"golang.org/x/sys/unix"
)

// A Poller reports which descriptors can be read (level-triggered epoll).
type Poller struct {
	fd     int
	events [256]unix.EpollEvent
}

func NewPoller() (*Poller, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	return &Poller{fd: fd}, nil
}

func (p *Poller) Add(fd Socket, token int) error {
	ev := unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(token)}
	return os.NewSyscallError("epoll_ctl", unix.EpollCtl(p.fd, unix.EPOLL_CTL_ADD, int(fd), &ev))
}

func (p *Poller) Remove(fd Socket) { unix.EpollCtl(p.fd, unix.EPOLL_CTL_DEL, int(fd), nil) }

// Wait appends the tokens of readable descriptors to dst. It appends none if ms
// milliseconds pass.
func (p *Poller) Wait(dst []int, ms int) ([]int, error) {
	n, err := unix.EpollWait(p.fd, p.events[:], ms)
	if err != nil && err != unix.EINTR {
		return dst, os.NewSyscallError("epoll_wait", err)
	}
	for i := range max(n, 0) {
		dst = append(dst, int(p.events[i].Fd))
	}
	return dst, nil
}

func (p *Poller) Close() { unix.Close(p.fd) }
