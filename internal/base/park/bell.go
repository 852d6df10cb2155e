package park

import (
	"errors"
	"fmt"
	"iter"
	"runtime/debug"
	"sync/atomic"
	"time"
)

// A Bell wakes one goroutine, its owner. Any goroutine may call Ring and Rung. The other methods belong to the owner.
type Bell struct {
	state atomic.Uint32
	wake  chan struct{}
	part  atomic.Pointer[part] // nil outside Run
	timer *time.Timer          // nil before the first timeout
}

// These are the states of a Bell.
const (
	silent = iota
	rung
	onChannel // the owner waits for wake
	parked    // the owner waits for the carrier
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
	p := &part{carrier: c, bell: b, fd: -1, away: true, ended: make(chan struct{})}
	p.resume, _ = iter.Pull(func(yield func(time.Duration) bool) { // it runs to its end, so nothing is left to stop
		defer keepStack()
		p.yield = yield
		owner()
	})
	c.add(p)
	b.part.Store(p)
	c.resume(p, monotonic())
	<-p.ended
	b.part.Store(nil)
	c.remove(p)
}

// keepStack ends the process after a panic, with the part's own stack. The panic must not reach iter.Pull, which would show
// only the carrier's stack. If the part is locked to its thread, as a loop is during a turn, the runtime would not even
// show the reason.
func keepStack() {
	if reason := recover(); reason != nil {
		text := fmt.Sprintf("%v\n\n%s", reason, debug.Stack())
		go func() { panic(text) }()
		select {}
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
		p := b.part.Load()
		p.carrier.enqueue(p)
	}
}

// Rung reports whether the next wait would end at once.
func (b *Bell) Rung() bool { return b.state.Load() == rung }

// Clear undoes Ring, and reports whether there was one.
func (b *Bell) Clear() bool { return b.state.CompareAndSwap(rung, silent) }

// Continues reports that the owner goes on without a wait, see I2.
func (b *Bell) Continues() {
	if p := b.part.Load(); p != nil && p.carrier.running.Load() == p && monotonic()-p.resumedAt > leaveAfter {
		p.carrier.replace(p)
	}
}

// Leave makes sure that no other part has to wait for the owner before it parks again.
func (b *Bell) Leave() {
	if p := b.part.Load(); p != nil {
		p.carrier.replace(p)
	}
}

// Light reports whether the owner would park now.
func (b *Bell) Light() bool {
	p := b.part.Load()
	return p != nil && p.carrier.load.light(monotonic())
}

// Wait waits for Ring.
func (b *Bell) Wait() { b.WaitFor(0) }

// WaitFor waits for Ring, but at most for d unless that is 0. It may return earlier.
func (b *Bell) WaitFor(d time.Duration) {
	switch {
	case b.Clear():
		b.Continues()
		return
	case b.Light():
		b.part.Load().yield(d)
	default:
		b.Leave()
		b.block(d)
	}
	b.state.Swap(silent)
}

// Park is Wait for a part that parks under any load. It reports whether the descriptor of Watch has rung the bell.
func (b *Bell) Park() (readable bool) {
	p := b.part.Load()
	p.yield(0)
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
