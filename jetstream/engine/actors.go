package engine

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"peregrine/internal/base/step"
)

// startActors is startGoroutines for a simulation. The guard is missing, because it needs a
// real disk.
func (e *Engine) startActors(scheduler step.Scheduler) {
	e.log.Start()
	for i := range e.options.Workers {
		scheduler.Add(e.workerActor(i))
	}
	for _, s := range e.shards {
		scheduler.Add(s.actor())
	}
	e.join = func() { // a shard ends after its last task
		scheduler.Wait(func() bool { return !slices.ContainsFunc(e.shards, func(s *Shard) bool { return !s.idle }) })
	}
}

// workerActor is Engine.worker as an actor.
func (e *Engine) workerActor(index int) step.Actor {
	return step.Actor{
		Name:   fmt.Sprintf("worker %d", index),
		Blocks: true,
		Due:    func() int64 { return step.If(!e.tasks.empty()) },
		Step: func(int64) {
			if t, ok := e.tasks.pop(false); ok {
				t.do()
			}
		},
	}
}

// actor is Shard.loop as an actor.
func (s *Shard) actor() step.Actor {
	more := true
	return step.Actor{
		Name: fmt.Sprintf("shard %d", s.index),
		Due: func() int64 {
			switch {
			case s.idle:
				return step.Never
			case more || s.bell.Rung():
				return step.Ready
			}
			return s.sleepsUntil
		},
		Step: func(now int64) {
			if !more {
				s.bell.Clear()
			}
			s.step.Lock()
			defer s.step.Unlock()
			more = s.round(now)
		},
	}
}

// drawIdentity takes the identity of a new log from Options.Random, in a simulation.
func (e *Engine) drawIdentity() error {
	if e.options.Scheduler == nil || e.options.Log.Identity != 0 {
		return nil
	}
	var b [8]byte
	if _, err := io.ReadFull(e.ring.random, b[:]); err != nil {
		return fmt.Errorf("engine: random: %w", err)
	}
	e.options.Log.Identity = binary.LittleEndian.Uint64(b[:]) | 1
	return nil
}
