package epoll

import (
	"time"

	"golang.org/x/sys/unix"

	"peregrine/internal/helpers/park"
)

// parker is a loop that may wait in Go's network poller.
type parker interface {
	Pinned() bool
	Rescheduled()
}

// parking is the state of an engine that waits in Go's network poller while it has little work, see package park.
type parking struct {
	loop    parker // nil: the engine does not park
	load    park.Load
	watch   *park.Watch   // nil while the engine waits by itself, because each event would also wake the poller
	spare   int           // a descriptor in place of that of watch, so that their number does not depend on the load; -1: none
	endedAt time.Duration // since started
	look    func() bool   // Engine.lookOnce, allocated once
}

// parkPause is the least time between the end of parking and its next beginning. Both take several system calls.
const parkPause = 100 * time.Millisecond

// park waits for events in the poller. It returns false if the engine has to wait by itself.
func (e *Engine) park() bool {
	p := &e.parking
	if !p.load.Sleeps() || p.loop == nil || p.loop.Pinned() {
		p.end(e.poll)
		park.Share()
		return false
	}
	if p.watch == nil && !p.begin(e.poll) || !p.watch.Wait(p.look) {
		return false
	}
	if p.watch.Slept() {
		p.load.Woke()
		p.loop.Rescheduled()
	}
	return true
}

func (p *parking) begin(poll int) bool {
	now := time.Since(started)
	if now-p.endedAt < parkPause {
		return false
	}
	p.watch, _ = park.NewWatch(poll) // the process may have no descriptor left
	if p.endedAt = now; p.watch != nil {
		p.dropSpare()
	}
	return p.watch != nil
}

func (p *parking) takeSpare(poll int) {
	var err error
	if p.spare, err = unix.FcntlInt(uintptr(poll), unix.F_DUPFD_CLOEXEC, 0); err != nil {
		p.spare = -1
	}
}

func (p *parking) dropSpare() {
	if p.spare >= 0 {
		_ = unix.Close(p.spare)
		p.spare = -1
	}
}

func (p *parking) end(poll int) {
	if p.watch != nil {
		p.takeSpare(poll)
		p.watch.Close()
		p.watch, p.endedAt = nil, time.Since(started)
	}
}
