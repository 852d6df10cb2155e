package jetstream

import (
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"peregrine/internal/base/park"
	"peregrine/internal/seams/drive"
	"peregrine/internal/vfs"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/internal/base/clock"
	"peregrine/jetstream/internal/base/port"
	"peregrine/jetstream/internal/state/reads"
)

// runner runs the parts of a server: on goroutines, or under a driver.
type runner interface {
	port.Runtime
	OpenEngine(disk vfs.FS, o engine.Options) (*engine.Engine, *engine.Report, error)
	StartEngine(e *engine.Engine, app func(*engine.Shard) engine.App)
	// monotonic returns the time of a clock that never jumps.
	monotonic() time.Duration
	// clocks reads the steady time and the wall clock.
	clocks() (steady, wall int64)
	// waitEither is Wait that also returns when closed is closed.
	waitEither(done, closed <-chan struct{})
	// newStepper returns a stepper that calls step. The first call follows the first wake.
	newStepper(step func() (more bool)) stepper
	// newReaders returns the function that starts a read, and the function that ends all readers.
	newReaders(n int) (read func(reads.Job), stop func())
}

// stepper calls a step function after each wake, until the function returns false. No two calls
// overlap. Any goroutine may use a stepper.
type stepper interface {
	wake()
	// stop runs the remaining steps, and returns when no further step will run.
	stop()
}

// runnerFor returns the runner for a core, see package drive.
func runnerFor(core Core) runner {
	if d, ok := core.(drive.Driver); ok {
		return driven{d}
	}
	return native{}
}

// native uses goroutines, the clock of the system and its random source.
type native struct{}

func (native) Now() int64                { return clock.Now() }
func (native) Random() uint64            { return rand.Uint64() }
func (native) Go(f func())               { go f() }
func (native) Wait(done <-chan struct{}) { <-done }
func (native) Yield()                    { runtime.Gosched() }

func (native) clocks() (steady, wall int64) { return clock.System() }

func (native) After(d time.Duration, f func()) (stop func()) {
	t := park.AfterFunc(d, f)
	return func() { t.Stop() }
}

func (native) waitEither(done, closed <-chan struct{}) {
	select {
	case <-done:
	case <-closed:
	}
}

// splitLeast is the number of elements that are worth a goroutine of Split.
const splitLeast = 1000

func (native) Split(n int, f func(from, to int)) {
	if n <= splitLeast {
		f(0, n)
		return
	}
	var group sync.WaitGroup
	for from, part := 0, max(splitLeast, n/runtime.GOMAXPROCS(0)+1); from < n; from += part {
		group.Go(func() { f(from, min(from+part, n)) })
	}
	group.Wait()
}

func (native) OpenEngine(disk vfs.FS, o engine.Options) (*engine.Engine, *engine.Report, error) {
	return engine.Open(disk, o)
}

func (native) StartEngine(e *engine.Engine, app func(*engine.Shard) engine.App) { e.Start(app) }

func (native) newReaders(n int) (read func(reads.Job), stop func()) {
	r := newReaders(n)
	return r.start, r.close
}

// goroutine is a stepper with a goroutine of its own.
type goroutine struct {
	bell     *park.Bell
	stopping atomic.Bool
	ended    chan struct{}
}

func (native) newStepper(step func() bool) stepper {
	g := &goroutine{bell: park.NewBell(), ended: make(chan struct{})}
	go g.bell.Run(func() {
		defer close(g.ended)
		for last := false; !last; {
			g.bell.Wait()
			for last = g.stopping.Load(); step(); {
				g.bell.Continues()
			}
		}
	})
	return g
}

func (g *goroutine) wake() { g.bell.Ring() }

func (g *goroutine) stop() {
	g.stopping.Store(true)
	g.bell.Ring()
	<-g.ended
}

// driven leaves time, randomness and the order of all work to a driver.
type driven struct{ drive.Driver }

func (driven) Yield()                            {}
func (driven) Split(n int, f func(from, to int)) { f(0, n) }

func (d driven) clocks() (steady, wall int64) {
	return d.Now(), d.Wall()
}

func (d driven) waitEither(done, closed <-chan struct{}) {
	select {
	case <-closed:
	default:
		d.Wait(done)
	}
}

func (d driven) newReaders(int) (read func(reads.Job), stop func()) {
	stopped := false
	return func(j reads.Job) {
		d.Go(func() {
			if !stopped {
				j.Run()
			}
		})
	}, func() { stopped = true }
}

// drivenStepper runs each step as one function of the driver.
type drivenStepper struct {
	driver             drive.Driver
	step               func() bool
	scheduled, stopped bool
}

func (d driven) newStepper(step func() bool) stepper { return &drivenStepper{driver: d, step: step} }

func (s *drivenStepper) wake() {
	if s.scheduled || s.stopped {
		return
	}
	s.scheduled = true
	s.driver.Go(func() {
		s.scheduled = false
		if !s.stopped && s.step() {
			s.wake()
		}
	})
}

func (s *drivenStepper) stop() {
	for s.stopped = true; s.step(); {
	}
}
