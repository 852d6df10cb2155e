package link

import "time"

// flushState matches the PONGs of the other server with those who wait for them.
type flushState struct {
	pings, pongs uint64
	waiting      []flushWaiter
}

type flushWaiter struct {
	ping uint64 // its number
	at   int64  // loop time
	done func()
}

// Flush calls done when the other server has handled all earlier output, or when the link has ended. All that the other
// server has sent before is then handled, too. Flush and done run on the link's loop.
func (l *Link) Flush(done func()) {
	if !l.ready || l.closing {
		done()
		return
	}
	f := &l.flush
	f.pings++
	f.waiting = append(f.waiting, flushWaiter{f.pings, l.Dispatcher.Loop.Now(), done})
	l.Send([]byte("PING\r\n"))
}

// Stalled reports whether a Flush has waited for longer than patience. It runs on the link's loop.
func (l *Link) Stalled(patience time.Duration) bool {
	waiting := l.flush.waiting
	return len(waiting) > 0 && l.Dispatcher.Loop.Now()-waiting[0].at >= int64(patience)
}

// answered counts a PONG. The handshake sends PINGs that are not counted.
func (f *flushState) answered() {
	f.pongs = min(f.pongs+1, f.pings)
	for len(f.waiting) > 0 && f.waiting[0].ping <= f.pongs {
		done := f.waiting[0].done
		f.waiting[0], f.waiting = flushWaiter{}, f.waiting[1:]
		done()
	}
}

func (f *flushState) end() {
	waiting := f.waiting
	f.waiting = nil
	for _, w := range waiting {
		w.done()
	}
}
