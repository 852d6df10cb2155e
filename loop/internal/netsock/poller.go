package netsock

import "sync"

// A Poller collects the sockets whose state may have changed.
type Poller struct {
	mu      sync.Mutex // guards changed, woken and Socket.queued; Socket.mu is taken first
	arrived sync.Cond
	changed []*Socket
	woken   bool
	spare   []*Socket // the last result of Wait
}

// NewPoller returns a Poller without sockets, see Socket.Watch.
func NewPoller() *Poller {
	p := new(Poller)
	p.arrived.L = &p.mu
	return p
}

// Wait returns after a change or a Wake. The list is borrowed until the next call.
func (p *Poller) Wait() (changed []*Socket, woken bool) {
	clear(p.spare)
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.changed) == 0 && !p.woken {
		p.arrived.Wait()
	}
	p.changed, p.spare = p.spare[:0], p.changed
	for _, s := range p.spare {
		s.queued = false
	}
	woken, p.woken = p.woken, false
	return p.spare, woken
}

// Wake ends the present Wait, or the next one. Any goroutine may call it.
func (p *Poller) Wake() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.woken = true
	p.arrived.Signal()
}

func (p *Poller) add(s *Socket) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !s.queued {
		s.queued, p.changed = true, append(p.changed, s)
		p.arrived.Signal()
	}
}
