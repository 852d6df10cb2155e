package host

import (
	"testing"

	"peregrine/internal/base/invariant"
)

func TestOnlyThePausedTaskMayContinue(t *testing.T) {
	var p pauseState
	paused := new(coroutine)
	p.suspend(paused, 1)
	p.enter(paused)
	if p.behind() {
		t.Error("the stream is still paused")
	}
	p.suspend(paused, 2)
	defer func() {
		if failed := recover() != nil; failed != invariant.Enabled {
			t.Errorf("another task: panic %t, want %t", failed, invariant.Enabled)
		}
	}()
	p.enter(new(coroutine))
}
