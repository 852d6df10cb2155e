package delivery

import (
	"math"
	"time"

	"peregrine/loop"
)

const (
	sweepInterval = time.Second
	sweepRest     = 10 * time.Second // for a loop without messages: each wake-up costs more than the sweep
	sweepLines    = 4096
)

// sweeper removes ended subscriptions from the match cache while the loop has connections.
type sweeper struct {
	timer   loop.Timer
	conns   int
	handled int64 // messages at the last sweep
}

// ConnOpened counts a client or a link of the loop. On the loop.
func (d *Dispatcher) ConnOpened() {
	if d.sweeper.conns++; d.sweeper.conns == 1 {
		d.Loop.AfterFunc(&d.sweeper.timer, sweepInterval, d.sweep)
	}
}

// ConnClosed reverses ConnOpened. On the loop.
func (d *Dispatcher) ConnClosed() { d.sweeper.conns-- }

// sweep checks a part of the cache, or all of it if the loop has no connections or no messages.
func (d *Dispatcher) sweep() {
	s := &d.sweeper
	handled := d.counters.InMsgs.Load() + d.counters.OutMsgs.Load()
	if s.conns > 0 && handled != s.handled {
		s.handled = handled
		d.cache.Sweep(sweepLines)
		d.Loop.AfterFunc(&s.timer, sweepInterval, d.sweep)
		return
	}
	d.cache.Sweep(math.MaxInt)
	d.scratch, d.recent = Receivers{}, Receivers{}
	if s.conns > 0 {
		d.Loop.AfterFunc(&s.timer, sweepRest, d.sweep)
	}
}
