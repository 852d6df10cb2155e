//go:build unix && !linux

package rawsock

import (
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// A Poller reports which descriptors can be read. It uses poll(2), whose cost
// grows with the number of descriptors; that is enough to try the benchmarks on
// systems without epoll.
type Poller struct {
	mu     sync.Mutex
	fds    []unix.PollFd
	tokens []int
}

func NewPoller() (*Poller, error) { return &Poller{}, nil }

func (p *Poller) Add(fd Socket, token int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fds = append(p.fds, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN})
	p.tokens = append(p.tokens, token)
	return nil
}

func (p *Poller) Remove(fd Socket) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.fds {
		if p.fds[i].Fd == int32(fd) {
			p.fds[i].Fd = -1
		}
	}
}

// Wait appends the tokens of readable descriptors to dst. It appends none if ms
// milliseconds pass. It notices a descriptor that was added meanwhile only in
// the next call, so each wait is short.
func (p *Poller) Wait(dst []int, ms int) ([]int, error) {
	p.mu.Lock()
	fds := append([]unix.PollFd(nil), p.fds...)
	tokens := p.tokens[:len(fds)]
	p.mu.Unlock()
	if _, err := unix.Poll(fds, min(ms, 10)); err != nil && err != unix.EINTR {
		return dst, os.NewSyscallError("poll", err)
	}
	for i := range fds {
		if fds[i].Revents != 0 {
			dst = append(dst, tokens[i])
		}
	}
	return dst, nil
}

func (p *Poller) Close() {}
