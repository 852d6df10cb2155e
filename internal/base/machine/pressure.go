package machine

import (
	"sync/atomic"
	"time"
)

// NearlyFull is set while the process is about to exceed the memory of its container, so that publishers wait. It is the fuse behind
// the memory budget, which does not own the allocator. Only WatchMemory sets it, and for a few seconds at a time at most.
var NearlyFull atomic.Bool

// EmergencyPauses counts how often NearlyFull was set.
var EmergencyPauses atomic.Int64

const (
	// After a collection near the limit, the memory is read every pressureLook for pressureLooks times.
	pressureLook, pressureLooks = 20 * time.Millisecond, 100
	// Memory that stays through settleLooks of waiting is in no queue.
	settleLooks = 150
	// While publishers wait, nothing else may cause a collection.
	releaseLooks      = 25
	pressureWarnEvery = time.Minute
)

// pressure has what WatchMemory needs of the process, and its state. Sizes are in bytes.
type pressure struct {
	collected                     func() <-chan struct{}
	full                          *atomic.Bool
	private, heapLimit, container func() int64
	warn                          func(private int64)
	release                       func() // returns garbage to the system

	settled int64 // the least private memory since waiting has not helped; 0: it always has
	waited  int   // looks since full was set
}

func (p *pressure) run(stop <-chan struct{}) {
	defer p.full.Store(false)
	collected := p.collected()
	left := 0
	for {
		var look <-chan time.Time
		if left > 0 || p.full.Load() {
			look = time.After(pressureLook)
		}
		select {
		case <-stop:
			return
		case <-collected:
			collected = p.collected()
			left = pressureLooks
		case <-look:
			left--
		}
		if near := p.look(); !near {
			left = 0
		}
	}
}

// look sets full from a quarter of the way between the usual memory and the container's limit. The usual memory is the limit of the
// heap, or what the process has kept although its publishers have waited. near tells that half of the usual memory is in use.
func (p *pressure) look() (near bool) {
	private := p.private()
	p.settled = min(p.settled, private)
	if p.waited >= settleLooks {
		p.settled = private
	}
	usual := max(p.heapLimit(), p.settled)
	container := p.container()
	full := usual < container && private > usual+(container-usual)/4
	p.waited++
	if !full {
		p.waited = 0
	}
	if was := p.full.Swap(full); full && !was {
		p.warn(private)
	}
	if p.waited%releaseLooks == 1 {
		p.release()
	}
	return private >= usual/2
}
