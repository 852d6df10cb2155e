package stall

import (
	"math/rand/v2"
	"os"
	"sync"
	"time"

	machine "peregrine/internal/base/machine/probe"
)

const (
	cpu = iota
	disk
	probeCount
)

var probes = [probeCount]*probe{
	cpu:  {pause: 5 * time.Millisecond, normal: 4 * time.Millisecond, work: visitCPU},
	disk: {pause: 40 * time.Millisecond, normal: 5 * time.Millisecond, work: fsync},
}

// During calls run and returns what the probes measured meanwhile. Concurrent calls share the probes.
func During(run func()) (r Record) {
	begun := time.Now()
	for i, p := range probes {
		p.join()
		defer func() { r.delays[i] = p.leave(begun) }() // run may end its goroutine with Fatal
	}
	run()
	return r
}

// A probe repeats a pause and a piece of work for as long as it has users.
type probe struct {
	pause  time.Duration
	normal time.Duration // the time beyond the pause that a round takes on an idle machine
	work   func()

	mu      sync.Mutex // guards the fields below
	users   int
	running bool
	due     time.Time // when the current round should end
	delays  []delay
}

func (p *probe) join() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.users++
	if !p.running {
		p.running = true
		p.delays = nil
		p.due = time.Now().Add(p.pause + p.normal)
		go p.run()
	}
}

// leave returns the delays since begun, including one that has not ended yet.
func (p *probe) leave(begun time.Time) (delays []delay) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.users--
	for _, d := range append(p.delays, delay{p.due, time.Now()}) {
		if d.from.Before(begun) {
			d.from = begun
		}
		if d.to.After(d.from) {
			delays = append(delays, d)
		}
	}
	return delays
}

func (p *probe) run() {
	for time.Sleep(p.pause); p.needed(); time.Sleep(p.pause) {
		p.work()
		p.endRound()
	}
}

// needed reports whether the probe has users. If not, its goroutine must end.
func (p *probe) needed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running = p.users > 0
	return p.running
}

func (p *probe) endRound() {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if now.After(p.due) {
		p.delays = append(p.delays, delay{p.due, now})
	}
	p.due = now.Add(p.pause + p.normal)
}

// visitCPU runs on a random CPU, because a hypervisor can stop one CPU while the others go on. Only Linux allows that choice.
func visitCPU() {
	if cpus, err := machine.AllowedCPUs(); err == nil && len(cpus) > 0 {
		_ = machine.OnCPUs([]int{cpus[rand.IntN(len(cpus))]}, func() error { return nil })
	}
}

// scratch is an unlinked file that stays open until the process ends.
var scratch = sync.OnceValues(func() (*os.File, error) {
	f, err := os.CreateTemp("", "stall")
	if err == nil {
		_ = os.Remove(f.Name()) // Windows keeps an open file
	}
	return f, err
})

// fsync ignores errors: a probe that fails measures no delay, and so excuses nothing.
func fsync() {
	if f, err := scratch(); err == nil {
		_, _ = f.WriteAt([]byte{0}, 0)
		_ = f.Sync()
	}
}
