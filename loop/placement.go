package loop

import (
	"sync/atomic"
	"time"
)

// A new connection goes to the loop with the fewest connections, where those of a busy loop count up to weightMax times. So
// new clients avoid a loop that a few others keep busy. The weight is bounded, because a burst of connections must not
// go to the one loop that is idle at that moment.
const (
	// loadWindow is the least time over which a loop measures how busy it is.
	loadWindow = 250 * time.Millisecond
	weightMax  = 3
)

// occupancy tells acceptors how much a loop has to do. They read it for each new connection, so it has a cache line
// that turns do not write.
type occupancy struct {
	_     [64]byte
	conns atomic.Int64
	extra atomic.Int64 // weight of a connection minus 1
	at    atomic.Int64 // loop time at which the last window has ended
	busy  int64        // duration of all turns at that time; owned by the loop
	_     [64]byte
}

// measure ends the window if it is long enough. busy is the duration of all turns up to now. Only the owner may call it.
func (o *occupancy) measure(now, busy int64) {
	span := now - o.at.Load()
	if span < int64(loadWindow) {
		return
	}
	quarters := 4 * (busy - o.busy) / span // the weight is 2 from half of the time on, and 3 from three quarters on
	o.extra.Store(min(max(quarters-1, 0), weightMax-1))
	o.at.Store(now)
	o.busy = busy
}

// cost returns the weighted number of connections with a further one. A loop that has not measured recently is idle.
func (o *occupancy) cost(now int64) int64 {
	n := o.conns.Load() + 1
	if now-o.at.Load() > 2*int64(loadWindow) {
		return n
	}
	return n * (1 + o.extra.Load())
}

// leastBusy returns the loop for a new connection. turn counts the connections, and decides among equal loops.
func leastBusy(loops []*Loop, turn uint32, now int64) *Loop {
	n := uint32(len(loops))
	first := turn % n
	if turn/n%2 == 1 {
		first = n - 1 - first
	}
	best := loops[first]
	least := loops[first].occupancy.cost(now)
	for i := uint32(1); i < n; i++ {
		l := loops[(first+i)%n]
		if cost := l.occupancy.cost(now); cost < least {
			best = l
			least = cost
		}
	}
	return best
}
