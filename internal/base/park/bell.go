package park

import (
	"errors"
	"runtime"
	"sync/atomic"
	"time"

	"peregrine/internal/base/machine/cpus"
)

// A Bell wakes one goroutine, its owner. Any goroutine may call Ring and Rung. The other methods belong to the owner.
type Bell struct {
	state atomic.Uint32
	wake  chan struct{}
	part  atomic.Pointer[part] // nil outside Run
	timer *time.Timer          // nil before the first timeout

	hosts     bool
	binding   *cpus.Binding // nil unless the owner is a pinned part
	pollFor   time.Duration
	rungAt    time.Duration // only with pollFor, like yieldedAt
	yieldedAt time.Duration
}

// These are the states of a Bell.
const (
	silent = iota
	rung
	onChannel // the owner waits for wake
	parked    // the owner waits for a thread that resumes it
)

// leaveAfter is the time of work from which a thread of its own costs a part little.
const leaveAfter = 500 * time.Microsecond

// NewBell returns a bell whose owner does not park outside Run.
func NewBell() *Bell { return &Bell{wake: make(chan struct{}, 1)} }

// Run calls owner, and returns when that has ended. After Enable, owner is a part. Neither the caller nor a waiting
// part may be locked to a thread. Nobody can recover from a part's panic.
func (b *Bell) Run(owner func()) {
	if c := shared.Load(); c != nil {
		b.runOn(c, owner)
	} else {
		owner()
	}
}

func (b *Bell) runOn(c *carrier, owner func()) {
	p := newPart(c, b, func() {
		b.Serve()
		owner()
	})
	c.add(p)
	b.part.Store(p)
	if b.hosts {
		c.addHost(p)
		go p.runAlone() // a guest may keep that goroutine beyond the owner's end
	} else {
		p.runAlone()
	}
	<-p.ended
	b.part.Store(nil)
	c.remove(p)
	if p.host != nil {
		c.removeHost(p.host)
	}
	if b.binding != nil {
		b.binding.Release()
		b.binding = nil
	}
}

// Ring ends the present wait of the owner, or else its next one. It never blocks.
func (b *Bell) Ring() {
	if b.Rung() {
		return
	}
	switch b.state.Swap(rung) {
	case onChannel:
		b.wake <- struct{}{}
	case parked:
		b.part.Load().wake()
	}
}

// Rung reports whether the next wait would end at once.
func (b *Bell) Rung() bool { return b.state.Load() == rung }

// Clear undoes Ring, and reports whether there was one.
func (b *Bell) Clear() bool { return b.state.CompareAndSwap(rung, silent) }

// Continues reports that the owner goes on without a wait, see I2. It includes Serve.
func (b *Bell) Continues() {
	if b.Serve() {
		return
	}
	p := b.part.Load()
	if now := monotonic(); now-p.resumedAt > leaveAfter {
		p.endRun(now)
		p.leave()
	}
}

// Leave precedes a wait for anything but the bell. No other part has to wait for the owner before it parks or serves again.
func (b *Bell) Leave() {
	if p := b.part.Load(); p != nil {
		b.closeHost(p)
		p.leave()
		p.resumedAt = 0
		p.addToAverage(0) // otherwise a part that no host takes, and that then always blocks, would keep its average
	}
}

// Light reports whether the carrier would run the owner now.
func (b *Bell) Light() bool {
	p := b.part.Load()
	return p != nil && b.binding == nil && p.carrier.load.light(monotonic())
}

// Wait waits for Ring.
func (b *Bell) Wait() { b.WaitFor(0) }

// WaitFor waits for Ring, but at most for d unless that is 0. It may return earlier.
func (b *Bell) WaitFor(d time.Duration) {
	switch p := b.part.Load(); {
	case b.Rung():
		b.Continues()
	case p != nil && b.binding == nil:
		p.endRun(monotonic())
		b.closeHost(p)
		p.yield(request(max(d, 0)))
		p.due.Store(0)
	case b.pollFor > 0 && b.pollForRing(d):
	default:
		b.Serve()
		b.Leave()
		b.block(d)
		b.Serve()
	}
	if b.state.Swap(silent) == rung && b.pollFor > 0 {
		b.rungAt = monotonic()
	}
}

// Park is Wait for a part that only the carrier may resume. It reports whether the descriptor of Watch has rung the bell.
func (b *Bell) Park() (readable bool) {
	p := b.part.Load()
	b.closeHost(p)
	p.carrierOnly = true
	p.yield(0)
	p.carrierOnly = false
	b.state.Swap(silent)
	return p.readable.Swap(false)
}

// A Trigger says when a descriptor rings a bell.
type Trigger bool

// These are the triggers.
const (
	Level Trigger = false // as long as it is readable and the owner is parked
	Edge  Trigger = true  // once for each event, which is the end of a write to a disk
)

// Watch lets one descriptor ring the bell until Unwatch, which must precede its close. It fails unless the owner is a part.
func (b *Bell) Watch(fd int, trigger Trigger) error {
	p := b.part.Load()
	if p == nil {
		return errors.ErrUnsupported
	}
	return p.carrier.watch(p, fd, trigger)
}

// Unwatch undoes a Watch that has succeeded.
func (b *Bell) Unwatch() {
	p := b.part.Load()
	p.carrier.unwatch(p)
}

func (b *Bell) block(d time.Duration) {
	if b.binding != nil { // other goroutines must not get the pinned thread meanwhile
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		b.KeepCPU()
	}
	if !b.state.CompareAndSwap(silent, onChannel) {
		return
	}
	if d <= 0 {
		<-b.wake
		return
	}
	if b.timer == nil {
		b.timer = time.NewTimer(d)
	} else {
		b.timer.Reset(d)
	}
	select {
	case <-b.wake:
	case <-b.timer.C:
		if !b.state.CompareAndSwap(onChannel, silent) {
			<-b.wake // Ring has come in between
		}
	}
}
