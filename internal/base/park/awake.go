package park

import (
	"time"

	"peregrine/internal/base/machine"
	"peregrine/internal/base/machine/cpus"
)

// This file has the methods for owners that stay awake: hosts, and guests that poll.

// yieldEvery is less than the 10 ms after which Go's scheduler interrupts a goroutine.
const yieldEvery = 8 * time.Millisecond

// Host lets the owner take guests, see Serve. It precedes Run.
func (b *Bell) Host() { b.hosts = true }

// Pin gives the owner a CPU, and makes it a host that never parks. The goroutine that will call Run calls it.
func (b *Bell) Pin(cpu int) (err error) {
	if !Enabled() {
		return cpus.Pin(cpu)
	}
	b.binding, err = cpus.Bind(cpu)
	if err == nil {
		b.Host()
	}
	return err
}

// PollFor makes Wait and WaitFor poll until d has passed since the last ring. It precedes Run.
func (b *Bell) PollFor(d time.Duration) { b.pollFor = d }

// Serve runs the brief parts that a host has rung, on its own thread. Parts that it rings from now on wait for the next
// call. Serve reports whether the owner has a thread of its own, and does nothing otherwise.
func (b *Bell) Serve() (alone bool) {
	p := b.part.Load()
	if p == nil {
		return true
	}
	if p.shares() {
		return false
	}
	if h := p.host; h != nil {
		h.announce()
		if h.waiting.Load() {
			p.yield(requestServe)
		}
	}
	b.KeepCPU()
	return true
}

// KeepCPU returns a pinned owner to its CPU, if Go's scheduler has given it another thread. Serve includes it.
func (b *Bell) KeepCPU() {
	if b.binding != nil {
		b.binding.Follow(cpus.ThreadID())
	}
}

// Poll is Serve for an owner that polls for its events, which it must not do on the carrier.
func (b *Bell) Poll() {
	if p := b.part.Load(); p != nil {
		p.carrier.replace(p)
		b.Serve()
	}
}

// AllowSpinning tells other parts that a host will poll until its next wait, see Spin.
func (b *Bell) AllowSpinning() {
	if p := b.part.Load(); p != nil && p.host != nil && p.host.open.Load() && !p.host.polls.Load() {
		p.host.polls.Store(true)
	}
}

// MaySpin reports whether Spin would succeed now.
func (b *Bell) MaySpin() bool {
	p := b.part.Load()
	return p != nil && p.carrier.hosts.polling(p) != nil
}

// Spin returns at the next poll of a host, on that thread. So the owner can poll without a CPU of its own.
// If no host that takes the owner polls, Spin gives it a thread of its own and returns false.
func (b *Bell) Spin() bool {
	p := b.part.Load()
	if p == nil {
		return false
	}
	p.endRun(monotonic())
	p.target = p.carrier.hosts.polling(p)
	if p.target == nil {
		p.leave()
		return false
	}
	b.closeHost(p)
	p.yield(requestSpin)
	return true
}

// closeHost precedes each wait of the owner.
func (b *Bell) closeHost(p *part) {
	if p.host != nil && p.host.open.Load() {
		p.host.close()
	}
	if b.binding != nil {
		b.binding.CheckThreads()
	}
}

// pollForRing polls as PollFor says, for at most timeout unless that is 0. It returns false if it is time to sleep.
func (b *Bell) pollForRing(timeout time.Duration) (polled bool) {
	begun := monotonic()
	for now := begun; now-b.rungAt < b.pollFor; now = monotonic() {
		polled = true
		if now-b.yieldedAt >= yieldEvery {
			b.yieldedAt = now
			Yield()
		}
		b.AllowSpinning()
		b.Serve()
		if b.Rung() || (timeout > 0 && now-begun >= timeout) {
			break
		}
		machine.YieldThread()
	}
	return polled
}
