package loop

import (
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
)

// The outbound queues of all connections have a common limit, beside the limit of each:
//
//	¾ of Config.OutboundMax   every producer is slowed, as by a receiver at its limit
//	Config.OutboundMax        the connection with the longest queue is closed, then the
//	                          next one, until the others fit
//
// After a storm, the memory of the queues goes back to the system.
const (
	// tidyMin is the outbound memory, in bytes, from which tidy runs.
	tidyMin = 32 << 20
	// roomMin is the lowest limit that Config.OutboundRoom can set.
	roomMin = 8 << 20
	// tidyLook is the time between two checks of the memory, tidyPause the minimum
	// time between two collections.
	tidyLook  = 250 * time.Millisecond
	tidyPause = 5 * time.Second
)

// memory is the state of the common limit. Any goroutine may use it.
type memory struct {
	max      int64        // 0: no limit
	room     func() int64 // see Config.OutboundRoom
	shedding atomic.Bool
	tidying  atomic.Bool
	over     chan struct{} // closed when the loops have ended
}

// OutboundBytes returns the memory of all bytes that wait for sockets, in all groups
// of the process.
func OutboundBytes() int64 {
	return max(0, chunkBytes.Load()+sharedLive.Load()&(sharedUnit-1))
}

// watchMemory checks the common limit. It runs at the end of each turn that has
// read something.
func (l *Loop) watchMemory(p *Conn) {
	g, held := l.group, OutboundBytes()
	if held >= tidyMin && g.memory.tidying.CompareAndSwap(false, true) {
		go g.tidy(held)
	}
	limit := g.memory.max
	if g.memory.room != nil && held >= roomMin/2 {
		limit = min(limit, max(g.memory.room(), roomMin))
	}
	if limit == 0 || held < limit/4*3 {
		return
	}
	if held >= limit {
		g.shed()
	}
	l.slow(p)
}

// slow stops reading p for a short time because memory is scarce.
func (l *Loop) slow(p *Conn) {
	if lim := p.limit.Load(); p.closing || p.stall.stalled || lim == nil || lim.NeverStalled || lim.StallHard >= lim.PendingMax {
		return
	}
	l.beginStall(p, stallHardMax)
}

// shed closes the connection with the longest queue, whichever loop owns it. It asks
// every loop for its longest queue; the last loop to answer decides.
func (g *Group) shed() {
	if !g.memory.shedding.CompareAndSwap(false, true) {
		return
	}
	var (
		mu   sync.Mutex // guards the rest
		left = len(g.loops)
		most int64
		who  *Conn
	)
	done := func() { g.memory.shedding.Store(false) }
	for _, l := range g.loops {
		asked := l.Post(func() {
			c, n := l.furthestBehind()
			mu.Lock()
			defer mu.Unlock()
			if n > most {
				who, most = c, n
			}
			if left--; left > 0 {
				return
			}
			if who == nil || !who.loop.Post(func() { who.Abort(ErrMemoryExceeded); done() }) {
				done()
			}
		})
		if !asked {
			return // the group has stopped
		}
	}
}

func (l *Loop) furthestBehind() (who *Conn, most int64) {
	for _, c := range l.byFD {
		if c == nil || c.closing {
			continue
		}
		if n := c.Pending(); n > most {
			who, most = c, n
		}
	}
	return who, most
}

// tidy waits until the queues hold at most half of their peak. Then it frees the spare
// chunks of loops and pools and returns free memory to the system.
func (g *Group) tidy(peak int64) {
	defer g.memory.tidying.Store(false)
	look := time.NewTicker(tidyLook)
	defer look.Stop()
	var last time.Time
	for {
		select {
		case <-g.memory.over:
			return
		case <-look.C:
		}
		held := OutboundBytes()
		if peak = max(peak, held); held > peak/2 || time.Since(last) < tidyPause {
			continue
		}
		for _, l := range g.loops {
			l.Post(l.forget)
		}
		runtime.GC() // a sync.Pool frees its content at the second collection
		debug.FreeOSMemory()
		if last, peak = time.Now(), held; held < tidyMin {
			return
		}
	}
}

// forget drops the spare memory, so that the garbage collector can free it.
func (l *Loop) forget() {
	l.chunks.free = [chunkClasses][]*chunk{}
	l.segSpare, l.segRoom = nil, 0
}
