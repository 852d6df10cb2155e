package epoll

import (
	"testing"
	"time"

	"peregrine/loop"
)

// polled is a loop without connections that rings the bell while it polls.
type polled struct {
	loop.Events
	engine        loop.Engine
	before, after bool // the results of a look before and after the bell
}

func (p *polled) Poll(look func() bool) bool {
	p.before = look()
	p.after = p.engine.Wake() == nil && look()
	return p.after
}

func (p *polled) Woken() error { return loop.ErrStop }

// TestPollsBeforeItSleeps: the engine lets the loop poll, and handles the event that a look has found.
func TestPollsBeforeItSleeps(t *testing.T) {
	e, err := New()
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	rescue := time.AfterFunc(time.Minute, func() { _ = e.Wake() })
	p := &polled{engine: e}
	err = e.Run(p)
	if alone := rescue.Stop(); err != loop.ErrStop || !alone || p.before || !p.after {
		t.Errorf("%v; ended by itself: %v; an event before the bell: %v, after it: %v", err, alone, p.before, p.after)
	}
}
