package park

import (
	"sync"
	"sync/atomic"
	"time"
)

// A Bell wakes one goroutine, its owner. Any goroutine may call Ring and Rung. The other methods belong to the owner.
type Bell struct {
	state atomic.Uint32
	wake  chan struct{}

	life   sync.RWMutex // held for writing while signal changes
	signal *Signal      // nil: the owner cannot park

	// Owned by the owner.
	alarm *alarm      // with signal, if Open was asked for timeouts
	timer *time.Timer // nil before the first timeout
	load  Load
	rung  func() bool // Rung, allocated once
}

// These are the states of a Bell.
const (
	silent = iota
	rung
	onChannel // the owner waits for wake
	parked    // the owner waits for signal
)

// NewBell returns a bell whose owner does not park before Open.
func NewBell() *Bell {
	b := &Bell{wake: make(chan struct{}, 1)}
	b.rung = b.Rung
	return b
}

// Open lets the owner park until Close, if parking is enabled and the process has descriptors left. timeouts means
// that the owner calls WaitFor.
func (b *Bell) Open(timeouts bool) {
	if !Enabled() {
		return
	}
	signal, err := NewSignal()
	if err != nil {
		return
	}
	if timeouts {
		if b.alarm, err = newAlarm(b.Ring); err != nil {
			signal.Close()
			return
		}
	}
	b.life.Lock()
	defer b.life.Unlock()
	b.signal = signal
}

// Close frees the descriptors. The bell still works afterwards.
func (b *Bell) Close() {
	if b.alarm != nil {
		b.alarm.close()
		b.alarm = nil
	}
	b.life.Lock()
	defer b.life.Unlock()
	if b.signal != nil {
		b.signal.Close()
		b.signal = nil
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
		b.life.RLock()
		if b.signal != nil {
			b.signal.Raise()
		}
		b.life.RUnlock()
	}
}

// Rung reports whether the next wait would end at once.
func (b *Bell) Rung() bool { return b.state.Load() == rung }

// Clear undoes Ring, and reports whether there was one.
func (b *Bell) Clear() bool { return b.state.CompareAndSwap(rung, silent) }

// Continues is Load.Continues for the owner.
func (b *Bell) Continues() { b.load.Continues() }

// Light reports whether the owner would park now.
func (b *Bell) Light() bool { return b.load.Sleeps() }

// Wait waits for Ring.
func (b *Bell) Wait() { b.WaitFor(0) }

// WaitFor waits for Ring, but at most for d unless that is 0. It may return earlier.
func (b *Bell) WaitFor(d time.Duration) {
	if b.Clear() {
		b.Continues()
		return
	}
	if b.load.Sleeps() && b.signal != nil {
		b.park(d)
	} else {
		b.block(d)
	}
	b.state.Store(silent)
	b.load.Woke()
}

func (b *Bell) park(d time.Duration) {
	if d > 0 {
		b.alarm.set(d)
	}
	if b.state.CompareAndSwap(silent, parked) {
		b.signal.Wait(b.rung)
	}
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
