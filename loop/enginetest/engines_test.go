package enginetest

import (
	"testing"
	"time"

	"peregrine/loop"
	"peregrine/loop/gnet"
)

// engines are what each test runs on.
var engines = map[string]func() (loop.Engine, error){"gnet": gnet.New}

// unavailable has the engines that this machine refuses.
var unavailable = map[string]error{}

// newEngine makes the engines of the running test; tests run one at a time.
var newEngine func() (loop.Engine, error)

// busyPoll is Config.BusyPoll for the running test.
var busyPoll time.Duration

// each runs a test on every engine.
func each(t *testing.T, test func(t *testing.T)) {
	for name, err := range unavailable {
		t.Run(name, func(t *testing.T) { t.Skipf("this machine refuses the engine: %v", err) })
	}
	for name, make := range engines {
		t.Run(name, func(t *testing.T) {
			newEngine = make
			test(t)
		})
	}
}
