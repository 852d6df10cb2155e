package epoll

import (
	"sync/atomic"
	"time"

	"peregrine/internal/base/park"
)

// parker is a loop that may share its thread.
type parker interface {
	Rescheduled()
}

// parking is the state of an engine that shares a thread while the process has little work, see package park.
type parking struct {
	bell  *park.Bell
	rings atomic.Bool // Wake uses bell instead of the eventfd
	woken atomic.Bool // it has done so

	// Owned by the loop.
	loop    parker
	watched bool          // the epoll instance rings bell; that slows each event down, so it ends under load
	endedAt time.Duration // of watched, since started
}

// parkPause is the least time between the end of parking and its next beginning, at which the kernel visits each socket.
const parkPause = 100 * time.Millisecond

// wake reports whether it has woken the loop. Any goroutine may call it.
func (p *parking) wake() bool {
	if !p.rings.Load() {
		return false
	}
	p.woken.Store(true)
	p.bell.Ring()
	return p.rings.Load() // otherwise leave may have missed woken
}

// awake follows each wait. The loop checks woken before its next one, so Wake needs no system call.
func (p *parking) awake() {
	if !p.rings.Load() {
		p.rings.Store(true)
	}
	p.bell.Serve()
}

// Bell implements loop.Engine.
func (e *Engine) Bell() *park.Bell { return e.parking.bell }

// mayPark reports whether the next wait is Engine.park.
func (e *Engine) mayPark() bool {
	p := &e.parking
	if !p.bell.Light() {
		return false
	}
	if !p.watched {
		if now := time.Since(started); p.endedAt == 0 || now-p.endedAt >= parkPause {
			p.watched = p.bell.Watch(e.poll, park.Level) == nil
			p.endedAt = now
		}
	}
	return p.watched
}

// park lets other parts run until there are events.
func (e *Engine) park() (n int, err error) {
	p := &e.parking
	p.rings.Store(true)
	if p.bell.Park() {
		n, err = e.look(0)
	}
	p.loop.Rescheduled()
	return n, err
}

// leave gives the loop a thread of its own, and makes Wake visible to epoll.
func (e *Engine) leave() {
	p := &e.parking
	p.bell.Leave()
	p.rings.Store(false)
	if p.woken.Swap(false) {
		_ = e.Wake() // the eventfd is open, so this cannot fail
	}
}

// endParking is leave for a longer time.
func (e *Engine) endParking() {
	e.leave()
	if p := &e.parking; p.watched {
		p.bell.Unwatch()
		p.watched = false
		p.endedAt = time.Since(started)
	}
}
