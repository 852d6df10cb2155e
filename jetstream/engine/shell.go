package engine

import (
	"crypto/rand"
	"runtime"
	"sync"
	"time"

	"peregrine/internal/vfs"
	"peregrine/jetstream/internal/base/clock"
)

// This file has all goroutines, clocks and system randomness of the package. An engine with
// Options.Scheduler and Options.Random uses none of them; see actors.go.

// systemRandom is the default of Options.Random.
var systemRandom = rand.Reader

// startGoroutines starts the guard, the log, the workers and the shards.
func (e *Engine) startGoroutines() {
	e.startGuard()
	e.log.Start()
	var workers, loops sync.WaitGroup
	e.join = func() {
		loops.Wait()
		e.tasks.close()
		workers.Wait()
	}
	spawn(&workers, e.options.Workers, e.worker)
	for i, s := range e.shards {
		loops.Go(func() {
			if i < len(e.options.CPUs) {
				s.pin(&e.options)
			}
			s.bell.Run(s.loop)
		})
	}
}

// pin gives the shard its CPU, on which it may poll.
func (s *Shard) pin(o *Options) {
	if err := s.bell.Pin(o.CPUs[s.index]); err == nil {
		s.bell.PollFor(o.BusyPoll)
	} else if o.Logf != nil {
		o.Logf("JetStream shard %d is not pinned: %v", s.index, err)
	}
}

// worker runs tasks until the queue is closed.
func (e *Engine) worker() {
	for {
		t, ok := e.tasks.pop(true)
		if !ok {
			return
		}
		t.do()
	}
}

// loop runs steps until the shard is closed.
func (s *Shard) loop() {
	for {
		s.step.Lock()
		begun := time.Now()
		now := clock.Steady(begun)
		more := s.round(now)
		s.turns.record(time.Since(begun))
		idle := s.idle
		sleep := time.Duration(s.sleepsUntil - now)
		s.step.Unlock()
		if idle {
			return
		}
		if more {
			s.bell.Continues()
		} else {
			s.bell.WaitFor(sleep)
		}
	}
}

// startGuard starts the guard if the directory is on a real disk.
func (e *Engine) startGuard() {
	disk, ok := e.fs.(*vfs.Disk)
	if !ok {
		return
	}
	g := &guard{disk: disk, stop: make(chan struct{}), done: make(chan struct{})}
	e.guard = g
	go func() {
		defer close(g.done)
		tick := time.NewTicker(guardEvery)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				g.round(e)
			case <-g.stop:
				return
			}
		}
	}()
}

// endGuard ends the guard's goroutine after a final check, so that a shutdown writes no checkpoints into a directory that is gone.
func (e *Engine) endGuard() {
	if g := e.guard; g != nil {
		close(g.stop)
		<-g.done
		if e.verify() == nil && g.lacks(e) {
			g.restore(e)
		}
	}
}

// spawn runs work on n goroutines of group.
func spawn(group *sync.WaitGroup, n int, work func()) {
	for range n {
		group.Go(work)
	}
}

// processors returns the number of goroutines that can compute at the same time.
func processors() int { return runtime.GOMAXPROCS(0) }
