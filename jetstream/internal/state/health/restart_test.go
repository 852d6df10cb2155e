package health

import (
	"fmt"
	"syscall"
	"testing"

	"peregrine/internal/base/logging"
	"peregrine/internal/testworld/simfs"
	"peregrine/jetstream/engine"
)

type silentLog struct{ logging.DebugLog }

func (silentLog) Errorf(string, ...any) {}

func TestHalted(t *testing.T) {
	e, report, err := engine.Open(simfs.NewMem(), engine.Options{Shards: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	check := func(want bool, event func(*Registry)) {
		t.Helper()
		r := New(e, report, silentLog{})
		event(r)
		if (r.Halted() != nil) != want {
			t.Errorf("Halted is %v", r.Halted())
		}
	}
	check(true, func(r *Registry) { r.Fail(syscall.EIO) })
	check(false, func(r *Registry) { r.Stopped(1, syscall.EIO) })
	check(true, func(r *Registry) { r.Stopped(1, fmt.Errorf("write: %w", syscall.EACCES)) })
	check(true, func(r *Registry) { r.Stopped(1, syscall.EROFS) })
}
